// Lets the conformance suite (test/conformance) play with the C# client. See its README for the commands and reports.
#if !UNITY_5_3_OR_NEWER // Unity compiles every file of a package
using System;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Text;
using System.Threading;
using System.Threading.Tasks;
using Gamed;

// The commands of one client.
sealed class Driver {
    sealed class PlannedException : Exception { }

    readonly Dictionary<string, List<object>> planned = new Dictionary<string, List<object>>(); // report → commands to run inside it
    string name;
    Client client;

    static void Main() {
        Console.OutputEncoding = new UTF8Encoding(false);
        var lines = new BlockingCollection<string>();
        new Thread(() => {
            var input = new StreamReader(Console.OpenStandardInput(), Encoding.UTF8);
            for (string line; (line = input.ReadLine()) != null;) lines.Add(line);
            lines.CompleteAdding();
        }).Start();
        var apps = new Dictionary<string, Driver>();
        while (!lines.IsCompleted) { // a game's main loop: commands stand for what players do
            if (lines.TryTake(out var line, 5)) {
                var command = (List<object>)new Json(line).Value();
                var name = (string)command[0];
                if (!apps.ContainsKey(name)) apps[name] = new Driver { name = name };
                apps[name].Run(command.Skip(1).ToList());
            }
            foreach (var app in apps.Values) {
                try {
                    app.client?.Poll();
                } catch (PlannedException) {
                    // An engine would log it and go on.
                } catch (AggregateException several) {
                    several.Handle(error => error is PlannedException);
                }
            }
        }
    }

    void Report(params object[] what) {
        var line = new StringBuilder();
        Json.Write(line, new object[] { name }.Concat(what));
        try {
            Console.WriteLine(line);
        } catch (IOException) {
            Environment.Exit(0); // the suite has ended
        }
    }

    void See(params object[] what) {
        Report(what);
        if (!planned.TryGetValue((string)what[0], out var steps)) return;
        planned.Remove((string)what[0]);
        foreach (List<object> step in steps) Run(step);
    }

    void Run(List<object> c) {
        switch ((string)c[0]) {
            case "connect": Connect((Map)c[1]); break;
            case "call": Answer(c[1], client.Call((string)c[2], (string)c[3], (Map)c[4])); break;
            case "cast": client.Cast((string)c[1], (string)c[2], (Map)c[3]); break;
            case "join": Answer(c[1], Join((string)c[2], (Map)c.ElementAtOrDefault(3))); break;
            case "link": Answer(c[1], WithEmptyAnswer(client.Link(() => Task.FromResult((string)c[2])))); break;
            case "erase": Answer(c[1], WithEmptyAnswer(client.Erase())); break;
            case "clock": Report("clock", Math.Round((client.ServerTime - DateTime.UtcNow).TotalSeconds)); break;
            case "reconnect": client.Reconnect(); break;
            case "close": client.Close(); break;
            case "throw": throw new PlannedException();
            case "block": Thread.Sleep((int)(long)c[1]); break;
            case "inside":
                planned[(string)c[1]] = c.Skip(2).ToList();
                Report("planned");
                break;
        }
    }

    static async Task<Map> WithEmptyAnswer(Task request) {
        await request;
        return new Map();
    }

    async Task<Map> Join(string topic, Map payload) {
        var answer = await client.Join(topic, Handler(topic), payload);
        return answer.Flag(".sync") ? client.StateOf(topic) : answer;
    }

    Action<string, Map> Handler(string topic) => (e, payload) => {
        if (e == "state") See("state", topic, payload);
        else if (e == "lost") See("left", topic, payload.Text("code"));
        else if (payload.Text("topic") != topic) See("push", topic, e, payload); // the others are in the player's own stream
    };

    void Connect(Map options) {
        try {
            client = new Client(options.List("addresses").Cast<string>().ToArray());
        } catch (ArgumentException error) {
            Report("invalid", error.Message);
            return;
        }
        client.Guest = options.Flag("guest");
        client.Msgpack = options.Flag("msgpack");
        if (options.ContainsKey("ca")) client.CaPem = File.ReadAllText(options.Text("ca"));
        if (options.ContainsKey("name")) client.Name = options.Text("name");
        if (options.ContainsKey("session")) client.Session = options.Text("session");
        if (options.ContainsKey("timeout")) client.Timeout = TimeSpan.FromSeconds(options.Number("timeout"));
        var tokens = new Queue<object>(options.List("tokens"));
        if (tokens.Count > 0) {
            client.Token = () => {
                var token = (string)(tokens.Count > 1 ? tokens.Dequeue() : tokens.Peek());
                return Task.FromResult(token ?? throw new IOException("the login service is down"));
            };
        }
        if (options.Flag("errors")) client.Error += error => See("error", error.Message);
        client.Connected += resumed => See("connected", new Map { { "resumed", resumed }, { "node", client.Node } });
        client.Reconnecting += () => See("reconnecting");
        client.Lost += error => See("lost", error.Code);
        client.Pushed += (topic, e, payload) => {
            if (topic == "") See("push", topic, e, payload);
        };
    }

    async void Answer(object number, Task<Map> call) {
        try {
            Report("reply", number, "ok", await call);
        } catch (GamedException error) {
            Report("reply", number, error.Code);
        }
    }
}
#endif
