// The C# client of gamed, for Unity, Godot and .NET: one file, C# 7, no reflection, no threads of its own.
//
//     client = new Gamed.Client("localhost:7300") { Name = "ann" };
//     await client.Join("chat:lobby", (e, payload) => Debug.Log(e + " " + payload.Text("text")));
//     await client.Call("chat:lobby", "say", new Gamed.Map { { "text", "hello" } });
//     … and in Update(): client.Poll();
//
// Everything happens inside Poll, so handlers may touch the scene. The connection may break and the node may die. The client
// then resumes its session on another node and sends its open calls again. The server executes each of them once, because a call
// keeps its number (ref). docs/PROTOCOL.md has the details.
using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Net.Security;
using System.Net.Sockets;
using System.Text;
using System.Threading.Tasks;

namespace Gamed {
    /// <summary>A call that failed. Code is the server's ("invalid", "too_late", "session_lost", …), "timeout" or "closed".</summary>
    public sealed class GamedException : Exception {
        public readonly string Code;
        public GamedException(string code, string message) : base(code + ": " + message) { Code = code; }
    }

    public enum State { Connecting, Connected, Reconnecting, Lost, Closed }

    /// <summary>One player's session. All methods belong to the thread that calls Poll.</summary>
    public sealed class Client {
        const long ConnectMs = 8000;  // from dialling to WELCOME; the server may need 5 s of it while a node fails
        const long SilenceMs = 2000;  // a server that is silent for so long while a call is open gets a PING …
        const long PatienceMs = 3000; // … and so much time to answer it
        const long StableMs = 5000;   // a connection that lived so long was a good one: the next reconnect starts without a pause
        const int HelloBytes = 15000; // the server takes 16 KiB; the rest is for the token
        const int MaxLine = 1 << 20, MaxCall = 65500; // bytes of one frame from the server, and to it

        sealed class Pending {
            public string Topic, Event, Text; // Text: the frame behind its ref
            public long Ref, HeldUntil, Deadline; // Ref 0: never sent
            public bool Sent;
            public GamedException Error; // the last answer that may be retried
            public readonly TaskCompletionSource<Map> Answer = new TaskCompletionSource<Map>();
        }

        /// <summary>The player, on a server without authentication. Set either Name or Token.</summary>
        public string Name;
        /// <summary>Returns a JWT. It is called for each connection, so a token can be renewed.</summary>
        public Func<Task<string>> Token;
        /// <summary>"last" continues the player's last session, for an app that was restarted.</summary>
        public string Session;
        public bool Tls;
        /// <summary>How long a call may take, reconnects included.</summary>
        public TimeSpan Timeout = TimeSpan.FromSeconds(30);

        public event Action<bool> Connected;             // the argument says whether the session was resumed
        public event Action Reconnecting;                // the connection broke; the client looks for another node
        public event Action<GamedException> Lost;        // the server ended the session, and the client does not come back
        public event Action<string, string, Map> Pushed; // topic, event, payload of any push, also of topics not joined here

        public State State { get; private set; }
        public string Player { get; private set; } public string Node { get; private set; }
        public double LatencyMs { get; private set; }
        public DateTime ServerTime => DateTime.UtcNow.AddMilliseconds(clock);

        readonly string[] given;
        List<object> learned = new List<object>(); // other nodes, as the server names them
        List<string> queue; // where to connect next
        readonly List<Pending> calls = new List<Pending>(); // open calls in their order
        readonly Dictionary<string, long> seen = new Dictionary<string, long>(); // topic → offset of the last push
        readonly Dictionary<string, Action<string, Map>> rooms = new Dictionary<string, Action<string, Map>>();
        readonly Stopwatch watch = Stopwatch.StartNew();
        readonly Random random = new Random();
        readonly StringBuilder output = new StringBuilder();
        readonly Queue<List<object>> received = new Queue<List<object>>();
        byte[] input = new byte[4096];
        int filled, failures;
        string address = "", token;
        long attempt, lastRef, limit, heartbeat, dialled, welcomed, pinged, quiet, nextDial; // times in ms of the watch; 0: not yet
        double clock; // the server's clock minus ours, in ms
        Task<Stream> opening; Stream stream; Task<int> reading; Task writing; // the connection from its beginning to its end

        /// <summary>Addresses are HOST:PORT of any nodes. The first Poll connects.</summary>
        public Client(params string[] addresses) {
            given = addresses.Length > 0 ? addresses : throw new ArgumentException("no address");
            queue = new List<string>(addresses);
        }

        long Now => watch.ElapsedMilliseconds + 1;
        bool Ended => State == State.Lost || State == State.Closed;

        /// <summary>Sends an event to a topic. The call survives reconnects; it fails with a GamedException after Timeout.</summary>
        public Task<Map> Call(string topic, string name, Map payload = null) => Begin(topic, name, payload, calls.Count);

        Task<Map> Begin(string topic, string name, Map payload, int place) {
            var text = new StringBuilder(); Json.Write(text, new object[] { topic, name, payload ?? new Map() }); // throws for what JSON cannot say
            var call = new Pending { Topic = topic, Event = name, Text = text.ToString(1, text.Length - 1), Deadline = Now + (long)Timeout.TotalMilliseconds };
            if (Ended) call.Answer.SetException(new GamedException("closed", "the client has ended"));
            else if (Encoding.UTF8.GetByteCount(call.Text) > MaxCall) call.Answer.SetException(new GamedException("frame_too_large", "a call has 64 KB at most"));
            else calls.Insert(place, call);
            return call.Answer.Task;
        }

        /// <summary>Joins a topic. The handler gets each event and its payload. The event "state" has the topic's whole state:
        /// after the join, and again whenever pushes were missed. After a lost session the client joins again by itself.</summary>
        public async Task<Map> Join(string topic, Action<string, Map> handler) {
            rooms[topic] = handler;
            try { return await Call(topic, "join"); }
            catch (GamedException) { rooms.Remove(topic); throw; }
        }

        /// <summary>Leaves for good: the session ends, the player leaves all topics.</summary>
        public void Close() {
            if (welcomed > 0 && !Ended) {
                Write(9);
                try { writing?.Wait(200); Flush(); writing.Wait(200); } catch (Exception) { } // a dead connection needs no goodbye
            }
            End(State.Closed, new GamedException("closed", "the client was closed"));
        }

        /// <summary>Does what there is to do, and returns at once. Call it in each frame, or every 10 ms.</summary>
        public void Poll() {
            // An exception in a handler leaves Poll here. The next Poll goes on with the next frame.
            while (!Ended && Exchange()) Receive(received.Dequeue());
            foreach (var call in calls.Where(c => c.Deadline <= Now).ToList()) {
                calls.Remove(call);
                call.Answer.TrySetException(call.Error ?? new GamedException("timeout", "no answer to " + call.Topic + " " + call.Event));
            }
            if (welcomed > 0) { Watch(); Send(); Exchange(); }
            else if (dialled > 0 && Now - dialled > ConnectMs) Reconnect(0, null);
        }

        // Moves bytes between the socket and us. True: a frame has come.
        bool Exchange() {
            try {
                if (opening == null && stream == null && Now >= nextDial) opening = Open();
                if (opening != null && opening.IsCompleted) Greet();
                while (received.Count == 0 && reading != null && reading.IsCompleted) Read();
                if (output.Length > 0 && (writing == null || writing.IsCompleted)) Flush();
            }
            catch (Exception) { Reconnect(0, null); } // the socket failed, or something else than gamed answers there
            return received.Count > 0;
        }

        // ---- connection ----

        async Task<Stream> Open() {
            address = queue[0];
            queue.RemoveAt(0);
            dialled = Now;
            attempt++;
            var url = new Uri("tcp://" + address);
            if (Token != null) token = await Token(); // on the caller's thread, so it may use the engine
            var tcp = new TcpClient { NoDelay = true };
            await tcp.ConnectAsync(url.DnsSafeHost, url.Port).ConfigureAwait(false);
            if (!Tls) return tcp.GetStream();
            var secure = new SslStream(tcp.GetStream());
            await secure.AuthenticateAsClientAsync(url.DnsSafeHost).ConfigureAwait(false);
            return secure;
        }

        void Greet() {
            stream = opening.Result;
            opening = null;
            var hello = new Map { { "v", 1 }, { "attempt", attempt }, { Name != null ? "name" : "token", Name ?? token } };
            if (Session != null) {
                int room = HelloBytes;
                var offsets = new Map();
                foreach (var s in seen) if ((room -= s.Key.Length + 20) > 0) offsets[s.Key] = s.Value;
                hello["session"] = Session; hello["seen"] = offsets;
                if (lastRef > 0) hello["ref"] = lastRef; // should the session be lost, calls up to this one are not executed again
            }
            Write(1, hello);
            reading = stream.ReadAsync(input, 0, input.Length);
        }

        // Drops the connection and plans the next one. advised are the addresses that a GOAWAY named.
        void Reconnect(long wait, List<object> advised) {
            if (welcomed > 0 && Now - welcomed > StableMs) failures = 0;
            double pause = failures == 0 ? 0 : Math.Min(5000, 50 << failures) * (0.5 + random.NextDouble() / 2);
            failures = Math.Min(failures + 1, 10);
            nextDial = Now + Math.Max(wait, (long)pause);
            if (advised?.Count > 0 || queue.Count == 0 || welcomed > 0) {
                // When all nodes are restarted one after the other, the first half of the advised ones was restarted already.
                var best = (advised ?? learned).Take((advised?.Count + 1) / 2 ?? 0).OrderBy(a => random.Next());
                var all = best.Concat(learned.Concat(given).OrderBy(a => random.Next())).Cast<string>();
                queue = all.Where(a => a != address).Distinct().Concat(new[] { address }).ToList();
            }
            HangUp();
            if (State != State.Connected) return;
            State = State.Reconnecting;
            Reconnecting?.Invoke();
        }

        void HangUp() {
            opening?.ContinueWith(t => { if (t.Exception == null) t.Result.Dispose(); }); // it comes too late
            stream?.Dispose();
            opening = null; stream = null; reading = null; writing = null;
            dialled = welcomed = pinged = filled = 0;
            output.Clear();
            received.Clear();
        }

        void End(State state, GamedException why) {
            if (Ended) return;
            State = state;
            HangUp();
            foreach (var call in calls.ToList()) call.Answer.TrySetException(why);
            calls.Clear();
            if (state == State.Lost) Lost?.Invoke(why);
        }

        // Notices a server that is silent, although the connection looks open.
        void Watch() {
            bool waits = calls.Any(c => c.Sent);
            if (pinged > 0 && Now - pinged > (waits ? PatienceMs : heartbeat)) Reconnect(0, null);
            else if (pinged == 0 && Now - quiet > (waits ? SilenceMs : heartbeat)) Write(6, pinged = Now);
        }

        // Sends what is to be sent, in order, as far as the server's limit allows.
        void Send() {
            int open = calls.Count(c => c.Sent);
            foreach (var call in calls.Where(c => !c.Sent && c.HeldUntil <= Now)) {
                if (open >= limit || welcomed == 0) return;
                if (open++ == 0) quiet = Now; // silence counts from the first open call
                if (call.Ref == 0) call.Ref = ++lastRef;
                call.Sent = true;
                output.Append("[3,").Append(call.Ref).Append(',').Append(call.Text).Append('\n');
            }
        }

        // ---- frames: one JSON array a line ----

        void Write(params object[] frame) { Json.Write(output, frame); output.Append('\n'); }
        void Flush() {
            var bytes = Encoding.UTF8.GetBytes(output.ToString());
            output.Clear();
            writing = stream.WriteAsync(bytes, 0, bytes.Length);
        }

        void Read() {
            if (reading.Result == 0) throw new EndOfStreamException();
            filled += reading.Result;
            for (int end; (end = Array.IndexOf(input, (byte)'\n', 0, filled)) >= 0;) {
                received.Enqueue((List<object>)new Json(Encoding.UTF8.GetString(input, 0, end)).Value());
                Buffer.BlockCopy(input, end + 1, input, 0, filled -= end + 1);
            }
            if (filled == MaxLine) throw new IOException("a frame of more than " + MaxLine + " bytes");
            if (filled == input.Length) Array.Resize(ref input, 2 * input.Length);
            reading = stream.ReadAsync(input, filled, input.Length - filled);
        }

        void Receive(List<object> f) {
            quiet = Now; pinged = 0;
            switch ((long)f[0]) {
                case 2: Welcome((Map)f[1]); break;
                case 4: Reply((long)f[1], (string)f[2], Map.Of(f[3])); break;
                case 5: Push((string)f[1], (long)f[2], (string)f[3], Map.Of(f[4])); break;
                case 6: Write(7, f.Count > 1 ? f[1] : null); break;
                case 7: Pong((long)f[1], f.Count > 2 ? (long)f[2] : 0); break;
                case 8: Goaway((Map)f[1]); break;
            }
        }

        void Pong(long sent, long serverMs) {
            LatencyMs = Now - sent;
            if (serverMs > 0) clock = serverMs + LatencyMs / 2 - (DateTime.UtcNow - new DateTime(1970, 1, 1)).TotalMilliseconds;
        }

        void Goaway(Map g) {
            Learn(g);
            if (g.Int("retry_ms") < 0) End(State.Lost, new GamedException(g.Text("code"), g.Text("reason")));
            else Reconnect(g.Int("retry_ms"), g.List("addrs"));
        }
        void Learn(Map from) { if (from.List("addrs").Count > 0) learned = from.List("addrs"); }

        void Welcome(Map w) {
            var missed = w.Sub("missed");
            Player = w.Text("player"); Node = w.Text("node"); Session = w.Text("session");
            heartbeat = w.Int("heartbeat_ms");
            limit = w.Sub("limits").Int("outstanding");
            lastRef = Math.Max(lastRef, w.Int("ref")); Learn(w);
            foreach (var topic in seen.Keys.Where(t => missed.Flag(t) || !w.Flag("resumed")).ToList()) seen.Remove(topic);
            foreach (var call in calls) {
                call.Sent = false;
                // The server refuses calls of a lost session. A join can be repeated safely, so it becomes a new call.
                if (!w.Flag("resumed") && call.Event == "join") call.Ref = 0;
            }
            foreach (var topic in rooms.Keys.Where(t => !missed.ContainsKey(t) && !calls.Any(c => c.Event == "join" && c.Topic == t)).ToList())
                Rejoin(topic);
            State = State.Connected; welcomed = Now;
            Write(6, pinged = Now); // for the latency and the clock
            Connected?.Invoke(w.Flag("resumed"));
        }

        async void Rejoin(string topic) {
            seen.Remove(topic);
            try { await Begin(topic, "join", null, 0); } // before the calls that need it
            catch (GamedException error) {
                Deliver(topic, "lost", new Map { { "code", error.Code } });
                rooms.Remove(topic);
            }
        }

        void Reply(long number, string status, Map payload) {
            var call = calls.Find(c => c.Ref == number);
            if (call == null) return; // it had timed out
            call.Error = status == "ok" ? null : new GamedException(status, payload.Text("message"));
            if (call.Error != null && payload.ContainsKey("retry_ms") && status != "internal") { // "internal" would very likely fail again
                call.Sent = false;
                call.HeldUntil = Now + (long)(payload.Int("retry_ms") * (1 + random.NextDouble() / 4));
                return;
            }
            calls.Remove(call);
            if (call.Error != null) { call.Answer.TrySetException(call.Error); return; }
            if (call.Event == "join") { seen[call.Topic] = payload.Int("offset"); Deliver(call.Topic, "state", payload); }
            else if (call.Event == "leave") { seen.Remove(call.Topic); rooms.Remove(call.Topic); }
            call.Answer.TrySetResult(payload);
        }

        void Push(string topic, long offset, string name, Map payload) {
            if (offset > 0 && name != "state" && seen.TryGetValue(topic, out var last) && offset <= last) return; // a replay may overlap
            if (offset > 0) seen[topic] = offset;
            Pushed?.Invoke(topic, name, payload);
            // The player's own stream has the topic "". Its payload says which topic it is about.
            Deliver(topic != "" ? topic : payload.Text("topic"), name, payload);
        }

        void Deliver(string topic, string name, Map payload) { if (rooms.TryGetValue(topic, out var handler)) handler?.Invoke(name, payload); }
    }

    /// <summary>A payload: null, bool, long, double, string, List&lt;object&gt; and Map. An absent key reads as 0, "" or empty.</summary>
    public sealed class Map : Dictionary<string, object> {
        object Get(string key) => TryGetValue(key, out var v) ? v : null;
        public string Text(string key) => Get(key) as string ?? "";
        public long Int(string key) => Get(key) is double d ? (long)d : Get(key) as long? ?? 0;
        public double Number(string key) => Get(key) as double? ?? Int(key);
        public bool Flag(string key) => Get(key) as bool? ?? false;
        public List<object> List(string key) => Get(key) as List<object> ?? new List<object>();
        public Map Sub(string key) => Get(key) as Map ?? new Map();
        internal static Map Of(object v) => v as Map ?? new Map { { "value", v } }; // a payload that is no map
    }

    /// <summary>JSON without reflection: Unity strips what reflection needs.</summary>
    struct Json {
        readonly string text; int at;
        public Json(string from) { text = from; at = 0; }

        public static void Write(StringBuilder to, object v) {
            if (v == null) to.Append("null");
            else if (v is bool b) to.Append(b ? "true" : "false");
            else if (v is string s) {
                to.Append('"');
                foreach (char c in s) if (c < ' ' || c == '"' || c == '\\') to.Append("\\u").Append(((int)c).ToString("x4")); else to.Append(c);
                to.Append('"');
            } else if (v is IDictionary<string, object> map) {
                string comma = "{";
                foreach (var pair in map) { to.Append(comma); Write(to, pair.Key); to.Append(':'); Write(to, pair.Value); comma = ","; }
                to.Append(map.Count == 0 ? "{}" : "}");
            } else if (v is System.Collections.IEnumerable list) {
                to.Append('[');
                foreach (var element in list) { Write(to, element); to.Append(','); }
                if (to[to.Length - 1] == ',') to.Length--;
                to.Append(']');
            } else {
                to.Append(v is double d ? d.ToString("R", CultureInfo.InvariantCulture) : Convert.ToString(v, CultureInfo.InvariantCulture));
                if (!char.IsDigit(to[to.Length - 1])) throw new ArgumentException("not a value of JSON: " + v); // NaN, or some class
            }
        }

        char Next() { while (text[at] <= ' ' || text[at] == ',' || text[at] == ':') at++; return text[at]; }

        public object Value() {
            char c = Next();
            if (c == '"') return Text();
            if (c == '{') { var map = new Map(); for (at++; Next() != '}';) { var key = Text(); map[key] = Value(); } at++; return map; }
            if (c == '[') { var list = new List<object>(); for (at++; Next() != ']';) list.Add(Value()); at++; return list; }
            int from = at;
            while (at < text.Length && ",]} \r".IndexOf(text[at]) < 0) at++;
            string word = text.Substring(from, at - from);
            if (word == "null") return null;
            if (word == "true" || word == "false") return word == "true";
            return long.TryParse(word, NumberStyles.Integer, CultureInfo.InvariantCulture, out long n) ? (object)n : double.Parse(word, CultureInfo.InvariantCulture);
        }

        string Text() {
            var to = new StringBuilder();
            for (Next(), at++; text[at] != '"'; at++) {
                if (text[at] != '\\') { to.Append(text[at]); continue; }
                char c = text[++at];
                if (c == 'u') { to.Append((char)Convert.ToInt32(text.Substring(at + 1, 4), 16)); at += 4; }
                else to.Append("nrtbf".IndexOf(c) < 0 ? c : "\n\r\t\b\f"["nrtbf".IndexOf(c)]);
            }
            at++;
            return to.ToString();
        }
    }
}
