// Uses a client without Poll, and after it was closed. Prints each outcome.
using System;
using System.Threading.Tasks;
using Gamed;

static class Misuse {
    static void Report(Task task) {
        try {
            Console.WriteLine(task.Wait(30000) ? "ok" : "hangs");
        } catch (AggregateException thrown) {
            var error = (GamedException)thrown.InnerException;
            Console.WriteLine(error.Code + (error.Message.Contains("Poll") ? ", names Poll" : ""));
        }
    }

    static void Main(string[] args) {
        var client = new Client(args[0]) { Name = "cid", Timeout = TimeSpan.FromMilliseconds(100) };
        Report(client.Call("echo:", "x"));
        client.Poll();
        client.Close();
        Report(client.Call("echo:", "x"));
        Report(client.Join("chat:lobby", null));
        Report(client.Erase());
    }
}
