// Lets the conformance suite (test/conformance) play with the C# client. See its README for the commands and reports.
using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Linq;
using System.Text;
using System.Threading;
using System.Threading.Tasks;
using Gamed;

static class Driver {
    static readonly Dictionary<string, Client> clients = new Dictionary<string, Client>();

    static void Report(params object[] what) {
        var line = new StringBuilder();
        Json.Write(line, what);
        try { Console.WriteLine(line); }
        catch (System.IO.IOException) { Environment.Exit(0); } // the suite has ended
    }

    static void Main() {
        Console.OutputEncoding = new UTF8Encoding(false);
        var lines = new BlockingCollection<string>();
        var input = new System.IO.StreamReader(Console.OpenStandardInput(), Encoding.UTF8);
        new Thread(() => { for (string line; (line = input.ReadLine()) != null;) lines.Add(line); lines.CompleteAdding(); }).Start();
        while (!lines.IsCompleted) { // a game's main loop: commands stand for what players do
            if (lines.TryTake(out var line, 5)) Command((List<object>)new Json(line).Value());
            foreach (var client in clients.Values) client.Poll();
        }
    }

    static void Command(List<object> c) {
        var name = (string)c[0];
        switch ((string)c[1]) {
            case "connect": Connect(name, (Map)c[2]); break;
            case "call": Answer(name, c[2], clients[name].Call((string)c[3], (string)c[4], (Map)c[5])); break;
            case "join":
                Answer(name, c[2], clients[name].Join((string)c[3], (e, payload) => { if (e == "state") Report(name, "state", c[3], payload); }));
                break;
            case "clock": Report(name, "clock", Math.Round((clients[name].ServerTime - DateTime.UtcNow).TotalSeconds)); break;
            case "close": clients[name].Close(); break;
        }
    }

    static void Connect(string name, Map options) {
        var client = new Client(options.List("addresses").Cast<string>().ToArray());
        if (options.ContainsKey("name")) client.Name = options.Text("name");
        if (options.ContainsKey("session")) client.Session = options.Text("session");
        if (options.ContainsKey("timeout")) client.Timeout = TimeSpan.FromSeconds(options.Number("timeout"));
        var tokens = new Queue<object>(options.List("tokens"));
        if (tokens.Count > 0) client.Token = () => Task.FromResult((string)(tokens.Count > 1 ? tokens.Dequeue() : tokens.Peek()));
        client.Connected += resumed => Report(name, "connected", new Map { { "resumed", resumed }, { "node", client.Node } });
        client.Reconnecting += () => Report(name, "reconnecting");
        client.Lost += error => Report(name, "lost", error.Code);
        client.Pushed += (topic, e, payload) => { if (e != "state") Report(name, "push", topic, e, payload); };
        clients[name] = client;
    }

    static async void Answer(string name, object number, Task<Map> call) {
        try { Report(name, "reply", number, "ok", await call); }
        catch (GamedException error) { Report(name, "reply", number, error.Code); }
    }
}
