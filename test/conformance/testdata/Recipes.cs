// Runs the recipes of the README, which the test pastes in. The variables are those that the recipes use.
using System;
using System.Reflection;
using System.Threading.Tasks;
using Gamed;

SECOND_BLOCK

namespace UnityEngine {
    public class MonoBehaviour {}

    static class Debug {
        public static string Text = "";
        public static void Log(string line) => Text += line;
    }
}

// AsyncVoid tells when an async void method has ended. The push "said" may come before the reply that Start awaits.
class AsyncVoid : System.Threading.SynchronizationContext {
    public volatile bool HasEnded;
    public override void OperationCompleted() => HasEnded = true;
}

static class Recipes {
    static void Until(Func<bool> isDone, Action frame) {
        for (var end = DateTime.UtcNow.AddMinutes(1); !isDone(); System.Threading.Thread.Sleep(1)) {
            if (DateTime.UtcNow > end) throw new TimeoutException();
            frame();
        }
    }

    static void Finish(Client client, Task task) {
        Until(() => task.IsCompleted, client.Poll);
        task.Wait();
    }

    static void Play(Client client) => Finish(client, client.Join("pond:b", (e, value) => {}));

    static void RunAsUnity(Func<Task<string>> token) {
        const BindingFlags Private = BindingFlags.NonPublic | BindingFlags.Instance;
        var chat = new Chat();
        var client = (Client)typeof(Chat).GetField("client", Private).GetValue(chat);
        client.Name = null; // the test's node has authentication
        client.Token = token;
        Action<string> call = method => typeof(Chat).GetMethod(method, Private).Invoke(chat, null);
        var start = new AsyncVoid();
        System.Threading.SynchronizationContext.SetSynchronizationContext(start);
        call("Start");
        Until(() => start.HasEnded && UnityEngine.Debug.Text.Contains("said hello"), () => call("Update"));
        call("OnDestroy");
    }

    static void Main(string[] tokens) {
        Func<Task<string>> FetchToken = () => Task.FromResult(tokens[0]), FetchAccountToken = () => Task.FromResult(tokens[1]);
        Action<string, Map> handler = (e, value) => {};
        var topic = "pond:a";
        var payload = new Map();

        var recipes = new Func<Client, object>[] { RECIPES };
        foreach (var recipe in recipes) {
            var player = new Client("localhost:7300") { Guest = true };
            var result = recipe(player);
            player = result as Client ?? player;
            player.Guest = player.Token == null;
            if (result is Task) Finish(player, (Task)result);
            else if (player.Tls) Until(() => player.LastError != null, player.Poll); // the node has no certificate
            else Play(player);
            player.Close();
        }
        RunAsUnity(FetchToken);
    }
}
