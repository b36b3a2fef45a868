// The C# client of gamed, for Unity, Godot's .NET edition and .NET: one file, C# 7, no dependencies.
//
//     client = new Gamed.Client("localhost:7300") { Name = "ann" };
//     await client.Join("chat:lobby", (e, payload) => Debug.Log(e + " " + payload.Text("text")));
//     await client.Call("chat:lobby", "say", new Gamed.Map { { "text", "hello" } });
//     … and in Update(): client.Poll();
//
// Handlers run inside Poll, so they may touch the scene. The connection may break and the node may die. The client then resumes its
// session on another node and sends its open calls again. The server executes each of them once, because a call keeps its number
// (ref). docs/reference/protocol.md has the details.
using System;
using System.Collections;
using System.Collections.Concurrent;
using System.Collections.Generic;
using System.Diagnostics;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Threading;
using System.Threading.Tasks;

namespace Gamed {
    /// <summary>A failure. Code is the server's ("invalid", "too_late", …), or "timeout", "closed", "connect" or "token".</summary>
    public sealed class GamedException : Exception {
        public readonly string Code;

        public GamedException(string code, string message, Exception cause = null) : base(code + ": " + message, cause) {
            Code = code;
        }
    }

    public enum State { Connecting, Connected, Reconnecting, Lost, Closed }

    /// <summary>The client's access to the network. Implement it where .NET's sockets are missing, as in Unity's WebGL.
    /// The client calls it on the thread that calls Poll, and enforces all timeouts itself. No method may block.</summary>
    public interface ITransport {
        /// <summary>Opens a connection. The scheme is that of the client's address: ws, wss, tcp or tls. If isText is true, frames are
        /// UTF-8 and a WebSocket must send them as text messages.</summary>
        Task<ISocket> Open(Uri url, bool isText);
        /// <summary>Sends an HTTP POST, for guests, Link and Erase. Unless bearer is null, it goes into the header
        /// "Authorization: Bearer …". The task fails only if there is no response.</summary>
        Task<PostResponse> Post(Uri url, string bearer, string body);
    }

    /// <summary>A connection that carries whole frames. On a WebSocket, a frame is one message.</summary>
    public interface ISocket {
        /// <summary>Returns the next frame, or false if none is waiting. waitedMs is the time since it arrived, or 0 if that is unknown.
        /// When the connection has ended and all its frames are read, it throws the reason. It may return true and a null frame to
        /// say that a part of a frame has arrived. Without that, a frame that takes 5 s looks like a silent server.</summary>
        bool TryRead(out byte[] frame, out long waitedMs);
        /// <summary>Queues a frame. If it throws, the client reconnects.</summary>
        void Write(byte[] frame);
        /// <summary>Closes the connection. If flush is true, the queued frames should still be sent.</summary>
        void Close(bool flush);
    }

    /// <summary>An HTTP response.</summary>
    public struct PostResponse {
        public int Status;
        public string Body;
    }

    /// <summary>One player's session. All methods belong to the thread that calls Poll.</summary>
    public sealed class Client {
        const long ConnectMs = 8000;       // to get a token, to open a socket, and from HELLO to WELCOME; each PULSE restarts it
        const long LearnedMs = 3000;       // to open a socket to an address that the server named; a firewall may drop the attempt
        const long SilenceMs = 2000;       // a server that is silent for so long while a call is open gets a PING …
        const long PatienceMs = 3000;      // … and so much time to answer it
        const long PulsePingMs = 250;      // when the frame that PULSE has promised is overdue by so much, the server gets a PING …
        const long PulsePongMs = 1000;     // … and at least so much time to answer it …
        const long PulseLimitMs = 1700;    // … until the frame is overdue by so much
        const long FirstFrameMs = 2000;    // for a player in play, to open a socket, and again for its first frame; doubles after a timeout
        const long StallMs = 1000;         // a longer gap between two Polls means that the app has blocked, or was suspended …
        const long GraceMs = 250;          // … and then the socket gets so much time to deliver what waits in it
        const long StableMs = 5000;        // a connection that lived so long was a good one: the next reconnect starts without a pause
        const long MaxPauseMs = 5000;      // the longest pause between two attempts
        const long JumpMs = 1000;          // if the machine's clock jumps by more, the device may have slept
        const long SlowPongMs = 300;       // a PONG that takes longer may have waited for the app, not for the network
        const double Keepalive = 4.0 / 3;  // after so many heartbeats without a frame of its own the client pings, see WatchSilence
        const int MaxViewStarts = 3;       // a view that has begun more often no longer extends its join, which would otherwise never end
        const int AccountRetryMs = 1000;   // the pause before a link or an erasure is sent again
        const long ForkedOffset = (1L << 53) - 1; // no stream reaches it, so the server sends the topic's state
        const int HelloBytes = 15000;      // for the token and the offsets; the server takes 16 KiB
        const int FrameBytes = 65500;      // the server takes 64 KiB, and ends the session of a client that sends more
        const int OpenBytes = 192 * 1024;  // of all open calls; the server refuses calls beyond 256 KiB
        const int MaxWaiting = 1024;       // with so many calls in the queue, casts are dropped
        const int MaxWaitingCasts = 64;    // beyond that the oldest one is dropped, so that a call waits for about a second at most
        const int MaxEndedRooms = 16;      // so many rooms still get their last pushes after the membership has ended

        // After these refusals all later calls wait. Any other refusal holds back only the calls of its topic: the bank may be down
        // while the chat goes on.
        static readonly string[] HoldsAll = { "rate_limited", "busy", "moved" };
        static readonly string[] NotExecuted = { "rate_limited", "busy" }; // after these refusals a call is as good as unsent

        sealed class Pending {
            public string Topic, Event;
            public byte[] Body;                      // the frame behind its ref
            public long Ref;                         // 0: never sent
            public long Attempt;                     // the connection on which it was sent first
            public long RetryAt, Deadline;
            public int UnknownSends;                 // the sends that the server may have executed
            public long UnsentDeadline;              // applies while there are none
            public long Credit;                      // what Deadline includes for the current series of gaps
            public bool IsSent, IsCast, IsInBatch, IsOutdated;
            public GamedException Refusal;           // the last answer that may be retried
            public Room Room;                        // of a join or leave
            public Map Joined;                       // the answer to a join that waits for the room's first view
            public int ViewStarts;                   // how often that view has begun
            public TaskCompletionSource<Map> Answer; // null for casts and for the client's own joins
        }

        sealed class Room {
            public string Topic;
            public Action<string, Map> Handler;
            public bool IsWanted; // the app's last word was join, not leave
            public bool IsMember; // as far as the server has answered
            public byte[] Join;   // the join that the server accepted, to be repeated in a new session
            public Map State;
            public Pending Asking; // the last call for the whole view
            public readonly Mirror Mirror = new Mirror();
        }

        // A link or an erasure. Poll applies its result.
        sealed class AccountRequest {
            public Task<Map> Response;
            public Action<Map> Apply;
            public readonly TaskCompletionSource<bool> Done = new TaskCompletionSource<bool>();
        }

        // One connection. The times are those of Now; 0: not yet.
        sealed class Connection {
            public string Address;
            public Task<string> Token;
            public Task<ISocket> Opening;
            public ISocket Socket;
            public GamedException Silence; // the error to report, while the node is silent
            public Exception WriteFailure;
            public long Dialled, OpeningSince, Welcomed, Heard, Received, Pinged, Wrote;
            public long Pulse; // the longest silence that the last PULSE has promised; 0: no promise
            public long Heartbeat, Outstanding;
            public bool IsInDoubt; // the last PONG was slow
        }

        /// <summary>The player, on a server without authentication. Otherwise set Token, Guest or both.</summary>
        public string Name;
        /// <summary>Returns a JWT. It is called for each connection, so a token can be renewed.</summary>
        public Func<Task<string>> Token;
        /// <summary>Play as a guest, on a server with --guests. Store LastToken after each login, and return it from Token to be the
        /// same guest again. If that token is null or empty, or is a guest's and has expired, the client becomes a new guest.</summary>
        public bool Guest;
        /// <summary>"last" continues the player's last session, for an app that was restarted.</summary>
        public string Session;
        /// <summary>Use TLS for addresses of the form HOST:PORT.</summary>
        public bool Tls;
        /// <summary>The text of a PEM file, such as the cluster's ca.pem. If it is set, the default transport trusts these certificate
        /// authorities too. On Mono and in Unity that needs reflection: see README.md.</summary>
        public string CaPem;
        /// <summary>Speak msgpack instead of JSON, for smaller frames. Set it before the first call.</summary>
        public bool Msgpack;
        /// <summary>How long a call may take, reconnects included. Once it has been sent, suspended time does not count.</summary>
        public TimeSpan Timeout = TimeSpan.FromSeconds(30);
        /// <summary>The default uses .NET's sockets. The client itself needs neither threads nor timers.</summary>
        public ITransport Transport;

        public event Action<bool> Connected;             // the argument says whether the session was resumed
        public event Action Reconnecting;                // the connection broke, see LastError; the client looks for another node
        public event Action<GamedException> Error;       // a connection attempt, a token's renewal or a resynchronization failed
        public event Action<GamedException> Lost;        // the server ended the session, and the client does not come back
        public event Action<string, string, Map> Pushed; // topic, event, payload of any push, also of topics not joined here

        public State State { get; private set; }
        public string Player { get; private set; }
        public string Node { get; private set; }
        /// <summary>The token of the last login.</summary>
        public string LastToken { get; private set; }
        /// <summary>Why the last connection or attempt failed; null while the client is connected.</summary>
        public GamedException LastError { get; private set; }
        public double LatencyMs { get; private set; }
        /// <summary>How many waiting casts were dropped for newer ones.</summary>
        public long StaleCasts { get; private set; }
        public DateTime ServerTime => Epoch.AddMilliseconds(Now + clock);

        static readonly DateTime Epoch = new DateTime(1970, 1, 1, 0, 0, 0, DateTimeKind.Utc);
        static readonly Stopwatch Watch = Stopwatch.StartNew();
        internal static long Now => Watch.ElapsedMilliseconds + 1;
        static double WallClock => (DateTime.UtcNow - Epoch).TotalMilliseconds - Now;

        readonly AddressBook book;
        readonly Pace pace = new Pace();
        readonly PollScheduler scheduler = new PollScheduler();
        readonly Random random = new Random(Guid.NewGuid().GetHashCode());
        readonly List<Pending> calls = new List<Pending>(); // calls without a final answer and casts that wait, in the app's order
        readonly List<Pending> joins = new List<Pending>(); // those that are answered, and wait for the room's first view
        readonly Dictionary<string, long> seen = new Dictionary<string, long>(); // topic → offset of the last push
        bool isCutOff; // its node has said that it is cut off, so the offsets are valid nowhere else
        readonly Dictionary<string, Room> rooms = new Dictionary<string, Room>();
        readonly List<Room> endedRooms = new List<Room>(); // the oldest first
        readonly Queue<Action> callbacks = new Queue<Action>(); // the app's code runs only when the client's state is in order
        readonly List<AccountRequest> accountRequests = new List<AccountRequest>();
        Connection link; // from HELLO to its end
        Connection next; // is being opened. While link is silent, it is the spare
        string brokenAt; // the address of the last connection, unless that fell silent
        GamedException ending; // why the client has ended
        string expiredToken;
        long attempt, lastRef, nextDial;
        long lastPoll, graceUntil;
        long polls; // how often Poll was called; FailUnlessPolled reads it on another thread
        long lastRun = Now;              // see NoteSuspension
        long wokeAt = Now - StallMs;     // when the last gap between two runs ended
        double lastRunClock = WallClock;
        int failures;
        int silentAttempts; // attempts in a row that brought no frame in time
        bool wasInPlay;     // the last connection had the promise of a PULSE
        double clock = WallClock, wallClock = WallClock; // the server's time and the machine's, minus Now
        bool hasClock;

        /// <summary>Addresses are HOST:PORT of any nodes, or URLs with https, http, wss or ws. The first Poll connects.</summary>
        public Client(params string[] addresses) {
            if (addresses.Length == 0) throw new ArgumentException("no address");
            foreach (var address in addresses) {
                if (AddressBook.Normalize(address) != null) continue;
                throw new ArgumentException($"invalid address {address}: use HOST:PORT, or a URL with https, http, wss, ws, tls or tcp");
            }
            book = new AddressBook(addresses.Select(AddressBook.Normalize).ToArray(), random);
            Transport = new DotNetTransport(() => CaPem);
        }

        bool HasEnded => State == State.Lost || State == State.Closed;
        Codec Codec => Msgpack ? Codec.Msgpack : Codec.Json;

        /// <summary>Sends an event to a topic. The call survives reconnects; it fails with a GamedException after Timeout.</summary>
        public Task<Map> Call(string topic, string name, Map payload = null) {
            var answer = new TaskCompletionSource<Map>();
            try {
                var call = Prepare(topic, name, payload);
                call.Answer = answer;
                if (name == "join" || name == "leave") NoteWish(call, payload != null);
                calls.Add(call);
                if (polls == 0) FailUnlessPolled(answer);
                Flush();
            } catch (GamedException error) {
                answer.SetException(error);
            }
            return answer.Task;
        }

        /// <summary>Sends an event that gets no answer. It keeps its place among the calls, and is lost if the connection breaks.
        /// If it has to wait, a newer cast of the same topic and event replaces it.
        /// Returns false if it was dropped at once: the client is reconnecting, or 1,024 calls wait.</summary>
        public bool Cast(string topic, string name, Map payload = null) {
            if (State == State.Reconnecting || HasEnded || calls.Count >= MaxWaiting) return false;
            var cast = Prepare(topic, name, payload);
            cast.IsCast = true;
            DropStaleCast(cast);
            calls.Add(cast);
            Flush();
            return true;
        }

        /// <summary>Joins a topic. The handler gets each event and its payload. The event "state" has the topic's whole state:
        /// after the join, and again whenever pushes were missed. When the session was lost, the client repeats the join with its
        /// payload. The event "lost" says that the player is no member any more. Its "code" is "removed", "closed", "expired", "ended"
        /// if the reason is unknown, or the code with which the topic refused the repeated join. The room's last pushes may follow.
        /// If the game synchronizes its state, StateOf follows it. After each change comes the event "sync" with the keys "state" and
        /// "changes". A change is the path to a value that was set or deleted; an empty one is the whole state.</summary>
        public Task<Map> Join(string topic, Action<string, Map> handler, Map payload = null) {
            var answer = Call(topic, "join", payload);
            if (!answer.IsFaulted) rooms[topic].Handler = handler;
            return answer;
        }

        /// <summary>A joined topic's synchronized state, which Poll changes in place. In other games: what the last "state" event
        /// said. It is null before the join has ended.</summary>
        public Map StateOf(string topic) => FindRoom(topic)?.State;

        /// <summary>Leaves a topic.</summary>
        public Task<Map> Leave(string topic) => Call(topic, "leave");

        /// <summary>Links this guest, after its first login, to an account. The player keeps its name, state and session, and reconnects
        /// with accountToken as Token. It fails with "conflict" if the account has a player already; nothing has changed then.
        /// After "timeout" it is safe to call it again.</summary>
        public Task Link(Func<Task<string>> accountToken) {
            var account = accountToken();
            var tokens = new Dictionary<string, Task<string>> { { "guest", OwnToken() }, { "account", account } };
            return BeginAccountRequest("link", tokens, response => {
                if (response.Flag("keep_login")) return;
                Token = accountToken;
                Guest = false;
                LastToken = account.Result;
                var reason = new GamedException("connect", "the guest was linked, and logs in with the account");
                if (link != null || next != null) Drop(link ?? next, reason);
            });
        }

        /// <summary>Deletes the player in all games. The client ends with Lost; keep calling Poll until the task is done. It also works
        /// after Lost, for example for a banned player. It fails with "forbidden" unless the server has --self-erase.</summary>
        public Task Erase() {
            var tokens = new Dictionary<string, Task<string>> { { "token", OwnToken() } };
            return BeginAccountRequest("erase", tokens, _ => End(State.Lost, new GamedException("kicked", "the account was erased")));
        }

        /// <summary>Replaces the connection at once, and resumes the session. Call it when the device's network has changed.</summary>
        public void Reconnect() {
            if (State == State.Connected) MarkDisconnected(new GamedException("connect", "the app has asked for a new connection"));
            HangUp(ref next);
            HangUp(ref link);
            book.StartWithGiven();
            failures = 0;
            nextDial = 0;
        }

        /// <summary>Leaves for good: the session ends, the player leaves all topics.</summary>
        public void Close() {
            if (State == State.Connected) {
                Send(Kind.Bye);
                HangUp(ref link, flush: true);
            }
            End(State.Closed, new GamedException("closed", "the client was closed"));
            Rethrow(RunCallbacks(null));
        }

        /// <summary>Does what there is to do, and returns at once. Call it in each frame, or every 10 ms. If handlers throw, Poll
        /// finishes its work and then throws the exception, or an AggregateException if there are several.</summary>
        public void Poll() {
            Interlocked.Increment(ref polls);
            var thrown = RunCallbacks(null);
            NoteSuspension();
            scheduler.Resume();
            if (accountRequests.Count > 0) FinishAccountRequests();
            while (link?.Socket != null && TryReceive()) thrown = RunCallbacks(thrown);
            if (!HasEnded) Dial();
            ExpireCalls();
            WatchConnection();
            Flush();
            Rethrow(RunCallbacks(thrown));
        }

        // Timeouts run in Poll, so a task would never end in an app that has not begun to poll, or has stopped after Close. An app that
        // is only suspended must not get this error. A custom transport may be on a platform without timers.
        void FailUnlessPolled<T>(TaskCompletionSource<T> task) {
            if (!(Transport is DotNetTransport)) return;
            long before = polls;
            Task.Delay((int)Math.Min(Math.Max(Timeout.TotalMilliseconds, 0), int.MaxValue)).ContinueWith(_ => {
                if (Interlocked.Read(ref polls) != before) return;
                task.TrySetException(new GamedException("timeout", "Poll was not called: call it in each frame, or every 10 ms"));
            }, TaskScheduler.Default);
        }

        // Returns thrown with the callbacks' exceptions added. It is null while there are none.
        List<Exception> RunCallbacks(List<Exception> thrown) {
            while (callbacks.Count > 0) {
                try {
                    callbacks.Dequeue()();
                } catch (Exception error) {
                    thrown = thrown ?? new List<Exception>();
                    thrown.Add(error);
                }
            }
            return thrown;
        }

        static void Rethrow(List<Exception> thrown) {
            if (thrown == null) return;
            if (thrown.Count > 1) throw new AggregateException(thrown);
            ExceptionDispatchInfo.Capture(thrown[0]).Throw();
        }

        // Queues each handler of an event by itself, so that one that throws does not silence the others.
        void Raise<T>(T handlers, Action<T> invoke) where T : class {
            foreach (var handler in (handlers as Delegate)?.GetInvocationList() ?? new Delegate[0]) {
                callbacks.Enqueue(() => {
                    if (State != State.Closed) invoke(handler as T);
                });
            }
        }

        // Reports a failure that no call of the app would return.
        void Report(GamedException error) {
            if (HasEnded) return;
            if (Error != null) Raise(Error, handler => handler(error));
            else Console.Error.WriteLine("gamed: " + error.Message);
        }

        // ---- account ----

        // Returns the token for the next login, or the name. It is empty for a guest who has none yet.
        Task<string> OwnToken() => Name == null && Token != null && !HasGuestToken ? Token() : Task.FromResult(Name ?? LastToken);

        bool HasGuestToken => Guest && IsGuestToken(LastToken);

        static bool IsGuestToken(string token) => token != null && ClaimsOf(token).Text("role") == "guest";

        Task BeginAccountRequest(string action, Dictionary<string, Task<string>> tokens, Action<Map> apply) {
            var urls = book.Given.Select(Url).ToList();
            if (State == State.Connected) urls.Insert(0, Url(link.Address));
            var request = new AccountRequest { Response = PostAccount(urls, action, tokens), Apply = apply };
            accountRequests.Add(request);
            if (polls == 0 || HasEnded) FailUnlessPolled(request.Done);
            return request.Done.Task;
        }

        void FinishAccountRequests() {
            foreach (var request in accountRequests.FindAll(r => r.Response.IsCompleted)) {
                accountRequests.Remove(request);
                try {
                    request.Apply(request.Response.GetAwaiter().GetResult());
                    callbacks.Enqueue(() => request.Done.TrySetResult(true));
                } catch (Exception error) {
                    callbacks.Enqueue(() => request.Done.TrySetException(error));
                }
            }
        }

        // Repeats a request, which is idempotent, until its response is final.
        async Task<Map> PostAccount(List<Uri> urls, string action, Dictionary<string, Task<string>> tokens) {
            long deadline = Now + (long)Timeout.TotalMilliseconds;
            var fields = new Map();
            foreach (var token in tokens) {
                await scheduler.Until(() => token.Value.IsCompleted || Now > deadline);
                if (!token.Value.IsCompleted) throw new GamedException("timeout", "no token came in time");
                fields[token.Key] = token.Value.GetAwaiter().GetResult();
            }
            var body = new StringBuilder();
            Json.Write(body, fields);

            for (int turn = 0; ; turn++) {
                var response = await scheduler.Await(PostAccountOnce(urls[turn % urls.Count], action, body.ToString()));
                string code = response.Text("code"), message = response.Text("message");
                if (response.ContainsKey("player")) return response;
                if (code != "" && code != "unavailable" && code != "rate_limited") throw new GamedException(code, message);
                long retryAt = Now + AccountRetryMs;
                if (retryAt > deadline) throw new GamedException("timeout", "no answer to " + action + ": " + message);
                await scheduler.Until(() => Now >= retryAt);
            }
        }

        async Task<Map> PostAccountOnce(Uri url, string action, string body) {
            try {
                var response = await scheduler.Await(Transport.Post(HttpUrl(url, "/account/" + action), null, body), ConnectMs);
                if (!response.Body.StartsWith("{")) throw new IOException(response.Status + " " + response.Body);
                return Map.Of(new Json(response.Body).Value());
            } catch (Exception error) { // the socket failed, or a proxy has answered
                return new Map { { "message", error.GetBaseException().Message } };
            }
        }

        // Returns the token of a new guest, or a new token for the guest who has the old one.
        async Task<string> FetchGuest(string address, string oldToken = null) {
            var post = Transport.Post(HttpUrl(Url(address), "/guest"), oldToken, "");
            long renewalTimeoutMs = wasInPlay ? FirstFrameMs : RenewTimeoutMs;
            var response = await scheduler.Await(post, oldToken == null ? ConnectMs : renewalTimeoutMs);
            if (response.Status != 200) throw new IOException("POST /guest: " + response.Status + " " + response.Body);
            return Map.Of(new Json(response.Body).Value()).Text("token");
        }

        static Uri HttpUrl(Uri node, string route) {
            string scheme = node.Scheme == "tls" || node.Scheme == "wss" ? "https" : "http";
            return new UriBuilder(scheme, node.Host, node.Port, node.AbsolutePath.TrimEnd('/') + route).Uri;
        }

        // ---- connection ----

        // Takes the next steps towards a connection: the token, the socket, HELLO.
        void Dial() {
            if (next == null && (link == null || link.Silence != null) && Now >= nextDial) {
                var fresh = next = new Connection { Address = book.Next(), Dialled = Now };
                fresh.Token = FetchToken(fresh.Address);
            }
            if (next?.Token == null || !next.Token.IsCompleted) return;
            try {
                LastToken = next.Token.GetAwaiter().GetResult();
                if (LastToken != null && LastToken == expiredToken) {
                    End(State.Lost, new GamedException("expired_token", "the token function returned the expired token again"));
                } else if (next.Opening == null) {
                    next.Dialled = next.OpeningSince = Now;
                    next.Opening = Transport.Open(Url(next.Address), isText: !Msgpack);
                } else if (next.Opening.IsCompleted) {
                    next.Socket = next.Opening.GetAwaiter().GetResult();
                    Adopt();
                }
            } catch (Exception error) {
                Fail(next ?? link, next?.OpeningSince == 0 ? "token" : "connect", error);
            }
        }

        Uri Url(string address) {
            var url = new Uri(address.Contains("://") ? address : (Tls ? "tls://" : "tcp://") + address);
            return url.Port > 0 ? url : new UriBuilder(url) { Port = 7300 }.Uri;
        }

        async Task<string> FetchToken(string address) {
            if (Name != null) return null;
            if (Token == null && !Guest) throw new InvalidOperationException("set Name, Token or Guest");
            var token = await scheduler.Await(OwnToken(), ConnectMs);
            bool isGone = string.IsNullOrEmpty(token) || token == expiredToken && IsGuestToken(token);
            if (Guest && State == State.Connecting && isGone) return await scheduler.Await(FetchGuest(address));
            if (string.IsNullOrEmpty(token)) throw new InvalidOperationException("the token function returned no text");
            return await scheduler.Await(Renewed(token, address));
        }

        const long MaxRenewalIntervalSeconds = 86400;
        const long RenewTimeoutMs = 5000; // up to five round trips of a slow network; less than ConnectMs, which ends the attempt
        long renewalTriedAt; // in Unix seconds

        // Renews a guest's token that is old. Each attempt at the first login tries, because the first address may be dead every day.
        // Reconnects try once per interval, so that a dead node does not slow them down.
        async Task<string> Renewed(string token, string address) {
            var claims = ClaimsOf(token);
            if (claims.Text("role") != "guest" || claims.ContainsKey("iss")) return token;
            long now = DateTimeOffset.UtcNow.ToUnixTimeSeconds();
            long interval = RenewalInterval(claims);
            bool isDue = State == State.Connecting || now - renewalTriedAt >= interval;
            if (!isDue || now - claims.Int("iat") <= interval) return token;

            renewalTriedAt = now;
            try {
                string fresh = await scheduler.Await(FetchGuest(address, token));
                if (ClaimsOf(fresh).Text("sub") != claims.Text("sub")) throw new IOException("the server returned another guest's token");
                return fresh;
            } catch (Exception error) {
                Report(new GamedException("token", "renew the guest's token at " + address + ": " + error.Message, error));
                return token; // the login tells whether it is still valid
            }
        }

        // The age from which a guest's token is renewed, in seconds: a day, or half of its lifetime if that is less.
        static long RenewalInterval(Map claims) {
            long lifetime = claims.Int("exp") - claims.Int("iat");
            return lifetime >= 0 ? Math.Min(MaxRenewalIntervalSeconds, lifetime / 2) : MaxRenewalIntervalSeconds;
        }

        static Map ClaimsOf(string token) {
            var parts = token.Split('.');
            if (parts.Length != 3) return new Map();
            string body = parts[1].Replace('-', '+').Replace('_', '/');
            try {
                var bytes = Convert.FromBase64String(body.PadRight((body.Length + 3) / 4 * 4, '='));
                return Map.Of(new Json(Encoding.UTF8.GetString(bytes)).Value());
            } catch (Exception) {
                return new Map(); // it is no JWT, and the server decides whether it is valid
            }
        }

        // Logs in on the socket that has opened. Only now is a silent connection dropped: its node may just be busy (make before break).
        void Adopt() {
            if (link != null) MarkDisconnected(link.Silence);
            HangUp(ref link);
            link = next;
            next = null;
            link.Dialled = link.OpeningSince = Now;
            SayHello();
        }

        void SayHello() {
            attempt++;
            var hello = new Map { { "v", 1 }, { "attempt", attempt }, { "pulse", true }, { Name != null ? "name" : "token", Name ?? LastToken } };
            if (Session != null) {
                int room = HelloBytes - (LastToken ?? "").Length;
                var offsets = new Map();
                foreach (var stream in seen) {
                    room -= Encoding.UTF8.GetByteCount(stream.Key) + 20;
                    if (room > 0) offsets[stream.Key] = isCutOff ? ForkedOffset : stream.Value;
                }
                hello["session"] = Session;
                hello["seen"] = offsets;
                if (lastRef > 0) hello["ref"] = lastRef; // should the session be lost, calls up to this one are not executed again
            }
            Send(Kind.Hello, hello);
        }

        void Send(params object[] frame) => Write(Codec.Encode(frame));

        // The next Poll reports a failure, after the frames that have arrived: a GOAWAY among them explains more.
        void Write(byte[] frame) {
            link.Wrote = Now;
            try {
                if (link.WriteFailure == null) link.Socket.Write(frame);
            } catch (Exception error) {
                link.WriteFailure = error;
            }
        }

        void Fail(Connection failed, string code, Exception cause) {
            Drop(failed, new GamedException(code, failed.Address + ": " + cause.GetBaseException().Message, cause));
        }

        // Drops a connection and plans the next one. wait is the pause that the server asked for, in ms.
        void Drop(Connection ended, GamedException reason, long wait = 0) {
            HangUp(ref next);
            if (ended == link) HangUp(ref link);
            PlanDial(ended, reason, wait);
            LastError = reason;
            if (ended.Welcomed > 0) MarkDisconnected(reason);
            else Raise(Error, handler => handler(reason));
        }

        void PlanDial(Connection ended, GamedException reason, long wait = 0) {
            if (ended.Welcomed > 0) {
                brokenAt = ended.Silence == null ? ended.Address : null;
                wasInPlay = ended.Pulse > 0;
                if (Now - ended.Welcomed > StableMs || reason.Code == "slow_consumer") failures = 0;
                book.StartOver(ended.Address, ended.Silence != null);
            } else if (book.Peek() != ended.Address) {
                wait = 0; // a node that refuses a login speaks only for itself
            }
            double pause = failures == 0 ? 0 : Math.Min(MaxPauseMs, 50 << failures) * (0.5 + random.NextDouble() / 2);
            failures = Math.Min(failures + 1, 10);
            nextDial = Now + Math.Max(wait, (long)pause);
        }

        void MarkDisconnected(GamedException reason) {
            LastError = reason;
            calls.RemoveAll(call => call.Answer == null); // the next WELCOME says which joins are needed
            foreach (var call in calls) call.IsSent = false;
            State = State.Reconnecting;
            Raise(Reconnecting, handler => handler());
        }

        void HangUp(ref Connection ended, bool flush = false) {
            const TaskContinuationOptions OnceOpen =
                TaskContinuationOptions.OnlyOnRanToCompletion | TaskContinuationOptions.ExecuteSynchronously;
            try {
                if (ended?.Socket != null) ended.Socket.Close(flush);
                else ended?.Opening?.ContinueWith(late => late.Result.Close(flush: false), OnceOpen);
            } catch (Exception error) { // the app's transport has failed, so Poll throws it like a handler's exception
                callbacks.Enqueue(ExceptionDispatchInfo.Capture(error).Throw);
            }
            ended = null;
        }

        void End(State state, GamedException why) {
            if (HasEnded) return;
            State = state;
            ending = why;
            HangUp(ref next);
            HangUp(ref link);
            rooms.Clear();
            endedRooms.Clear();
            EndJoins(_ => true, why);
            foreach (var call in calls) callbacks.Enqueue(() => call.Answer?.TrySetException(why));
            calls.Clear();
            if (state == State.Lost) Raise(Lost, handler => handler(why));
        }

        // ---- time ----

        // Moves the deadlines if the app has not run for a while. A call that may have been executed gets that time back, because the
        // session may have its reply. Any other expires by the wall clock, even if Now stood still while the device slept. Otherwise
        // yesterday's call would run today.
        void NoteSuspension() {
            long gap = Now - lastRun, uncounted = (long)(WallClock - lastRunClock);
            long counted = gap > StallMs ? gap - GraceMs : 0;
            bool isNewSeries = lastRun - wokeAt >= StallMs;
            lastRun += gap;
            lastRunClock += uncounted;
            if (counted == 0 && uncounted <= JumpMs) return;
            // Of gaps that follow each other at once, only the longest counts. Otherwise an app that polls seldom would wait for minutes.
            wokeAt = lastRun;
            foreach (var call in calls.Concat(joins)) {
                if (isNewSeries) call.Credit = 0;
                if (uncounted > JumpMs) call.UnsentDeadline -= uncounted;
                if (call.UnknownSends == 0) {
                    call.Deadline = call.UnsentDeadline;
                } else if (counted > call.Credit) {
                    call.Deadline += counted - call.Credit;
                    call.Credit = counted;
                }
            }
        }

        void ExpireCalls() {
            NoteSuspension();
            if (joins.Count > 0) EndJoins(join => join.Deadline <= Now, new GamedException("timeout", "the room's state did not come"));
            for (Pending call; (call = calls.Find(c => c.Deadline <= lastRun)) != null;) { // the app may be suspended again by now
                string why = LastError == null ? "" : "; the last connection failed: " + LastError.Message;
                var timeout = new GamedException("timeout", "no answer to " + call.Topic + " " + call.Event + why, LastError);
                Settle(call, call.Refusal ?? timeout);
            }
        }

        // The thread that reads the socket may have been suspended with the app. An app that always polls slowly gets no grace twice in a row.
        void WatchConnection() {
            if (Now - lastPoll > StallMs && lastPoll >= graceUntil) graceUntil = Now + GraceMs;
            lastPoll = Now;
            if (lastPoll < graceUntil) return;
            if (State == State.Connected) WatchSilence();
            else if (link != null) WatchLogin(link);
            if (next != null) WatchLogin(next);
        }

        void WatchLogin(Connection login) {
            bool isOpening = login.Opening != null && login.Socket == null;
            if (isOpening && login.Opening.IsCompleted) return; // the next Poll sends HELLO
            bool isBlocked = isOpening && !book.IsGiven(login.Address) && Now - login.OpeningSince > LearnedMs;
            bool isQueued = login.Address == brokenAt; // a dead node would refuse, so this is a proxy or a busy node
            bool awaitsFrame = wasInPlay && !isQueued && login.Opening != null && login.Received == 0;
            if (awaitsFrame && Now - login.OpeningSince > FirstFrameMs << silentAttempts) silentAttempts++;
            else if (!isBlocked && Now - Math.Max(login.Dialled, login.Received) <= ConnectMs) return;
            if (login.Opening != null) Drop(login, new GamedException("connect", login.Address + ": no answer in time"));
            else Drop(login, new GamedException("token", "no token came in time"));
        }

        void WatchSilence() {
            bool isWaiting = link.Pulse <= 0 && calls.Exists(call => call.IsSent); // a promise decides alone
            bool hasClockJumped = Math.Abs(WallClock - wallClock) > JumpMs; // Now may have stood still while the device slept
            wallClock = WallClock;
            long overdue = link.Pulse > 0 ? Now - link.Received - link.Pulse : 0;
            long pongLimit = overdue > PulseLimitMs ? PulsePongMs : isWaiting ? PatienceMs : link.Heartbeat;
            if (link.Silence != null) {
                if (Now - link.Received > 2 * link.Heartbeat) Drop(link, link.Silence);
            } else if (link.Pinged == 0) {
                bool isQuiet = Now - link.Heard > (isWaiting ? SilenceMs : link.Heartbeat);
                bool seemsIdle = Now - link.Wrote > Keepalive * link.Heartbeat; // the server's PING may be queued behind a large view
                if (hasClockJumped || isQuiet || seemsIdle || overdue > PulsePingMs) Ping();
            } else if (Now - link.Pinged > pongLimit) {
                link.Silence = new GamedException("connect", link.Address + ": the server is silent");
                PlanDial(link, link.Silence);
            }
        }

        void Ping() {
            link.Pinged = Now;
            pace.Charge();
            Send(Kind.Ping, Now);
        }

        // The server read its clock between PING and PONG. A slow PONG may have waited for the app, so it is measured a second time, and
        // it moves a known clock no further than these two moments demand.
        void Pong(long sent, long? serverTime, long arrived) {
            long roundTrip = arrived - sent;
            bool isSlow = roundTrip > SlowPongMs;
            link.IsInDoubt = isSlow && !link.IsInDoubt;
            if (link.IsInDoubt) Ping();
            else LatencyMs = roundTrip;
            if (serverTime == null) return;
            double most = serverTime.Value - sent;
            if (isSlow && hasClock) clock = Math.Min(Math.Max(clock, most - roundTrip), most);
            else clock = most - Math.Min(roundTrip, SlowPongMs) / 2.0;
            hasClock = true;
        }

        // ---- frames ----

        // Handles the next frame, or the end of the connection. Returns false if neither is waiting.
        bool TryReceive() {
            try {
                if (!link.Socket.TryRead(out var frame, out long waitedMs)) {
                    if (link.WriteFailure != null) throw new IOException("a write failed", link.WriteFailure);
                    return false;
                }
                HangUp(ref next);
                link.Silence = null;
                link.Heard = link.Received = Now;
                link.Pinged = 0;
                silentAttempts = 0;
                if (frame == null) return true; // any bytes show that the node is alive: on a slow link one frame can take many seconds
                NoteSuspension();
                var fields = (List<object>)Codec.Decode(frame);
                switch ((long)fields[0]) {
                    case Kind.Welcome: Welcome((Map)fields[1]); break;
                    case Kind.Reply: Reply((long)fields[1], (string)fields[2], Map.Of(fields[3])); break;
                    case Kind.Push: Push((string)fields[1], (long)fields[2], (string)fields[3], Map.Of(fields[4])); break;
                    case Kind.Ping: Send(Kind.Pong, fields.ElementAtOrDefault(1)); break;
                    case Kind.Pong: Pong((long)fields[1], fields.ElementAtOrDefault(2) as long?, link.Received - waitedMs); break;
                    case Kind.Pulse: link.Pulse = (long)fields[1]; break;
                    case Kind.Goaway: Goaway((Map)fields[1]); break;
                }
            } catch (Exception error) { // the socket failed, or something else than gamed answers there
                Fail(link, "connect", error);
            }
            return true;
        }

        void Goaway(Map goaway) {
            var error = new GamedException(goaway.Text("code"), goaway.Text("reason"));
            bool mayBeLinked = error.Code == "bad_token" && accountRequests.Count > 0;
            // A guest whose stored token has expired is gone, so the app starts as a new one. After a login the player never changes.
            bool hasNextToken = HasGuestToken ? State == State.Connecting : Token != null;
            if (error.Code == "expired_token" && hasNextToken) {
                expiredToken = LastToken;
            } else if (goaway.Int("retry_ms") < 0 && !mayBeLinked) {
                End(State.Lost, LastError = error);
                return;
            }
            book.Learn(goaway.List("addrs"), link.Address, Tls);
            Drop(link, error, goaway.Int("retry_ms"));
        }

        void Welcome(Map welcome) {
            Map missed = welcome.Sub("missed"), limits = welcome.Sub("limits");
            bool isResumed = welcome.Flag("resumed");
            Player = welcome.Text("player");
            Node = welcome.Text("node");
            Session = welcome.Text("session");
            LastError = null;
            link.Welcomed = Now;
            link.Heartbeat = welcome.Int("heartbeat_ms") > 0 ? welcome.Int("heartbeat_ms") : 15000;
            link.Outstanding = limits.Int("outstanding") > 0 ? limits.Int("outstanding") : 64;
            lastRef = Math.Max(lastRef, welcome.Int("ref"));
            pace.SetLimits(limits.Int("rate"), limits.Int("burst"));
            book.Learn(welcome.List("addrs"), link.Address, Tls, welcome.Text("owner"));
            isCutOff = false;
            foreach (var topic in seen.Keys.ToList()) {
                if (!isResumed || !missed.ContainsKey(topic) || missed.Flag(topic)) seen.Remove(topic); // it goes on at another offset
            }
            foreach (var room in rooms.Values.Reverse().ToList()) {
                // The push "ended" follows for the topics in that list, unless the server does not have all own pushes any more.
                bool isMember = missed.ContainsKey(room.Topic) || welcome.List("ended").Contains(room.Topic);
                if (room.IsMember && !isMember && missed.Flag("")) EndMembership(room, "ended");
                else Restore(room, isResumed, isMember);
            }
            State = State.Connected;
            Ping();
            Flush();
            Raise(Connected, handler => handler(isResumed));
        }

        void Reply(long number, string status, Map payload) {
            var call = calls.Find(c => c.Ref == number && c.IsSent);
            if (call == null) return; // it had timed out
            if (status == "ok") Settle(call, null, payload);
            else Refused(call, new GamedException(status, payload.Text("message")), payload);
        }

        void Push(string topic, long offset, string name, Map payload) {
            if (offset > 0 && FindEndedRoom(topic) == null) {
                if (name != "state" && seen.TryGetValue(topic, out var last) && offset <= last) return; // a replay may overlap
                seen[topic] = offset;
            }
            if (topic == "" && name == "degraded" && payload.Flag("cut_off")) isCutOff = true;
            if (name == "state") {
                // The server repeats its first answer to a join of an earlier connection. This state is newer.
                foreach (var call in calls.Where(c => c.Topic == topic && c.Ref > 0 && c.Attempt < attempt)) call.IsOutdated = true;
            }
            Raise(Pushed, handler => handler(topic, name, payload));
            // The player's own stream has the topic "". Its payload says which topic it is about.
            var room = FindRoom(topic != "" ? topic : payload.Text("topic"));
            if (room == null) return;
            if (topic != "" && name == "sync" && payload.ContainsKey("changes") && payload.ContainsKey("to")) Sync(room, payload);
            else if (topic == "" && name == "ended" && payload.Text("reason") != "") EndMembership(room, payload.Text("reason"));
            else Deliver(room, name, payload);
        }

        void Deliver(Room room, string name, Map payload) {
            if (name == "state" && payload.Flag(".sync")) return; // the whole view follows
            if (name == "state") room.State = payload;
            Raise(room.Handler, handler => handler(name, payload));
        }

        void Sync(Room room, Map push) {
            if (!room.IsWanted) return;
            if (!room.Mirror.Fits(push)) {
                if (!endedRooms.Contains(room) && !calls.Contains(room.Asking)) calls.Add(room.Asking = Prepare(room.Topic, "sync", null));
                return;
            }
            var changes = room.Mirror.Take(push);
            if (changes == null) {
                ExtendJoins(room, isStart: push.Int("part") == 0);
                return;
            }
            room.State = room.Mirror.View;
            if (!push.ContainsKey("from")) Deliver(room, "state", room.State);
            Deliver(room, "sync", new Map { { "state", room.State }, { "changes", changes } });
            EndJoins(join => join.Room == room, null);
        }

        void ExtendJoins(Room room, bool isStart) {
            foreach (var join in joins.FindAll(j => j.Room == room)) {
                if (isStart) join.ViewStarts++;
                if (join.ViewStarts > MaxViewStarts) continue;
                join.Deadline = Now + (long)Timeout.TotalMilliseconds;
                join.Credit = 0;
            }
        }

        void EndJoins(Predicate<Pending> these, GamedException error) {
            foreach (var join in joins.FindAll(these)) {
                joins.Remove(join);
                Finish(join, error, join.Joined);
            }
        }

        // ---- calls ----

        Pending Prepare(string topic, string name, Map payload) {
            if (HasEnded) throw new GamedException("closed", "the client has ended: " + ending.Message, ending);
            // The server ends the session of a client that sends such frames.
            if (topic == null || name == null) throw new GamedException("invalid", "topic and event must not be null");
            var body = Codec.Body(topic, name, payload ?? new Map());
            if (body.Length > FrameBytes) throw new GamedException("frame_too_large", "a call has 64 KB at most");
            NoteSuspension();
            long deadline = Now + (long)Timeout.TotalMilliseconds;
            return new Pending { Topic = topic, Event = name, Body = body, Deadline = deadline, UnsentDeadline = deadline };
        }

        // Sends what waits, in the app's order and as fast as the server's limits allow. Nothing passes a refused call.
        void Flush() {
            if (State != State.Connected || calls.Count == 0) return;
            NoteSuspension();
            var heldTopics = new HashSet<string>();
            int open = calls.Count(call => call.IsSent), bytes = calls.Sum(call => call.IsSent ? call.Body.Length : 0);
            for (int i = 0; i < calls.Count; i++) {
                var call = calls[i];
                if (call.UnknownSends == 0 && call.Deadline <= Now) continue; // ExpireCalls fails it
                if (!call.IsSent && !heldTopics.Contains(call.Topic) && call.RetryAt <= lastRun) { // as in ExpireCalls
                    bool isFull = open >= link.Outstanding || bytes + call.Body.Length > OpenBytes;
                    if (!pace.IsFree || isFull && !call.IsCast) return;
                    if (call.IsCast) {
                        BeginCastBatch();
                        calls.RemoveAt(i--);
                    } else {
                        if (open++ == 0) link.Heard = Now; // silence counts from the first open call
                        bytes += call.Body.Length;
                    }
                    Transmit(call);
                }
                if (call.Refusal == null) continue;
                if (HoldsAll.Contains(call.Refusal.Code)) return;
                heldTopics.Add(call.Topic);
            }
        }

        // Makes way for a new cast. Before the first WELCOME, a cast that waits is no sign of too many.
        void DropStaleCast(Pending fresh) {
            var casts = calls.FindAll(call => call.IsCast);
            var replaced = casts.Find(cast => !cast.IsInBatch && cast.Topic == fresh.Topic && cast.Event == fresh.Event);
            if (replaced != null && State == State.Connected) calls.Remove(replaced);
            else if (casts.Count >= MaxWaitingCasts) calls.Remove(casts[0]);
            else return;
            StaleCasts++;
        }

        // When a cast is sent, those that wait with it are not replaced any more. Otherwise an app that casts "move" and "aim" in each
        // frame would always have "move" in front, and never send "aim".
        void BeginCastBatch() {
            if (calls.Exists(call => call.IsInBatch)) return;
            foreach (var call in calls) call.IsInBatch = call.IsCast;
        }

        void Transmit(Pending call) {
            if (call.Ref == 0 && !call.IsCast) {
                call.Ref = ++lastRef;
                call.Attempt = attempt;
            }
            call.IsSent = true;
            call.UnknownSends++;
            pace.Charge();
            Write(Codec.Call(call.Ref, call.Body));
        }

        // Only answers that may be retried have retry_ms. After "internal" the same call would very likely fail again.
        void Refused(Pending call, GamedException error, Map payload) {
            if (error.Code == "rate_limited") pace.Exhaust();
            if (NotExecuted.Contains(error.Code)) call.UnknownSends--;
            if (call.UnknownSends == 0) {
                call.Deadline = call.UnsentDeadline;
                call.Credit = 0;
            }
            bool mayRetry = payload.ContainsKey("retry_ms") && error.Code != "internal";
            call.RetryAt = Now + (long)(payload.Int("retry_ms") * (1 + random.NextDouble() / 4));
            call.Refusal = error;
            call.IsSent = false;
            if (!mayRetry || call.RetryAt >= call.Deadline) Settle(call, error);
        }

        void Settle(Pending call, GamedException error, Map answer = null) {
            calls.Remove(call);
            if (call.Room != null) NoteOutcome(call, error, answer);
            bool isViewRequest = call.Answer == null && call.Room == null && !call.IsCast;
            if (isViewRequest && error != null) {
                Report(new GamedException(error.Code, "resynchronize " + call.Topic + ": " + error.Message, error));
            }
            bool awaitsView = error == null && call.Room != null && call.Room.IsWanted && answer.Flag(".sync");
            if (awaitsView && call.Room.Mirror.View == null) {
                call.Joined = answer;
                call.Deadline = Now + (long)Timeout.TotalMilliseconds;
                joins.Add(call);
            } else {
                Finish(call, error, answer);
            }
        }

        void Finish(Pending call, GamedException error, Map answer) {
            if (error != null) callbacks.Enqueue(() => call.Answer?.TrySetException(error));
            else callbacks.Enqueue(() => call.Answer?.TrySetResult(answer));
        }

        // ---- rooms ----

        // Notes a join or leave when the app asks for it. So the app's newest wish counts, whichever answers are still on their way.
        void NoteWish(Pending call, bool hasPayload) {
            bool isJoin = call.Event == "join";
            if (isJoin) endedRooms.Remove(FindEndedRoom(call.Topic));
            if (isJoin && !rooms.ContainsKey(call.Topic)) rooms[call.Topic] = new Room { Topic = call.Topic };
            if (!rooms.TryGetValue(call.Topic, out call.Room)) return;
            if (!isJoin) call.Room.Join = null;
            else if (!hasPayload) call.Body = call.Room.Join ?? call.Body;
            call.Room.IsWanted = isJoin;
        }

        void NoteOutcome(Pending call, GamedException error, Map answer) {
            var room = call.Room;
            bool hasJoined = error == null && call.Event == "join";
            if (error == null) room.IsMember = hasJoined;
            if (!room.IsMember) seen.Remove(room.Topic);
            if (hasJoined && room.IsWanted) room.Join = call.Body;
            if (hasJoined && !call.IsOutdated) {
                seen[room.Topic] = answer.Int("offset");
                if (room.IsWanted) Deliver(room, "state", answer);
            } else if (!room.IsMember && !calls.Exists(other => other.Room == room)) {
                rooms.Remove(room.Topic);
                EndJoins(join => join.Room == room, error);
                if (call.Answer == null) Deliver(room, "lost", new Map { { "code", error.Code } });
            }
        }

        Room FindRoom(string topic) => rooms.TryGetValue(topic, out var room) ? room : FindEndedRoom(topic);

        Room FindEndedRoom(string topic) {
            foreach (var room in endedRooms) {
                if (room.Topic == topic) return room;
            }
            return null;
        }

        // Forgets a room whose membership the server has ended, and tells the app. If a join or leave is open, its answer decides.
        void EndMembership(Room room, string reason) {
            room.IsMember = false;
            seen.Remove(room.Topic);
            if (endedRooms.Contains(room) || calls.Exists(call => call.Room == room)) return;

            rooms.Remove(room.Topic);
            endedRooms.Add(room);
            if (endedRooms.Count > MaxEndedRooms) endedRooms.RemoveAt(0);
            EndJoins(join => join.Room == room, new GamedException(reason, "the membership in " + room.Topic + " is over"));
            if (room.IsWanted) Deliver(room, "lost", new Map { { "code", reason } });
        }

        // Makes the session of a new connection agree with the app's wish for a room.
        void Restore(Room room, bool isResumed, bool isMember) {
            var open = calls.FindAll(call => call.Room == room);
            room.IsMember = isMember;
            // The server refuses the refs of a lost session. A new session has left every room, and a join can be repeated as a new call.
            foreach (var call in open.Where(_ => !isResumed)) {
                call.Ref = call.UnknownSends = 0;
                call.UnsentDeadline = call.Deadline;
                call.IsOutdated = false;
                if (call.Event == "leave") Settle(call, null, new Map());
                else if (!room.IsWanted) Settle(call, new GamedException("session_lost", "the session ended before the answer came"));
            }
            if (isMember || open.Count > 0) return;
            if (!room.IsWanted) {
                rooms.Remove(room.Topic);
                return;
            }
            var rejoin = Prepare(room.Topic, "join", null);
            rejoin.Body = room.Join ?? rejoin.Body;
            rejoin.Room = room;
            calls.Insert(0, rejoin); // before the calls that need it
        }
    }

    /// <summary>A payload: null, bool, long (ulong beyond it), double, string, byte[], List&lt;object&gt; and Map.
    /// An absent key reads as 0, "" or empty.</summary>
    public sealed class Map : Dictionary<string, object> {
        object Get(string key) => TryGetValue(key, out var v) ? v : null;
        public string Text(string key) => Get(key) as string ?? "";
        public long Int(string key) => Get(key) is double d ? (long)d : Get(key) is ulong n ? checked((long)n) : Get(key) as long? ?? 0;
        public double Number(string key) => Get(key) as double? ?? (Get(key) is ulong n ? (double)n : Int(key));
        public byte[] Bytes(string key) => Get(key) as byte[] ?? Convert.FromBase64String(Text(key));
        public bool Flag(string key) => Get(key) as bool? ?? false;
        public List<object> List(string key) => Get(key) as List<object> ?? new List<object>();
        public Map Sub(string key) => Get(key) as Map ?? new Map();
        internal static Map Of(object v) => v as Map ?? new Map { { "value", v } }; // a payload that is no map
    }

    // The client's copy of a room's view. docs/reference/protocol.md describes the pushes.
    sealed class Mirror {
        readonly List<Map> parts = new List<Map>(); // the pushes of a sync whose last part has not come yet
        long version = -1;

        public Map View { get; private set; }

        public bool Fits(Map push) {
            if (push.Int("part") > 0) {
                return push.Int("part") == parts.Count && push.Int("to") == parts[0].Int("to") && push.Int("from") == parts[0].Int("from");
            }
            parts.Clear();
            return !push.ContainsKey("from") || push.Int("from") == version;
        }

        // Takes a push that fits. Returns the paths of the values that have changed, or null if more parts have to come.
        public List<object> Take(Map push) {
            parts.Add(push);
            if (push.Flag("more")) return null;
            var paths = new List<object>();
            foreach (List<object> change in parts.SelectMany(part => part.List("changes"))) {
                var path = (List<object>)change[0];
                if (change.Count == 3) PutRows(path, (List<object>)change[1], (List<object>)change[2], paths);
                else if (change.Count == 2) Put(path, change[1]);
                else Delete(path);
                if (change.Count < 3) paths.Add(path);
            }
            parts.Clear();
            version = push.Int("to");
            return push.ContainsKey("from") ? paths : new List<object> { new List<object>() };
        }

        object At(IEnumerable<object> path) =>
            path.Aggregate((object)View, (value, step) => step is string key ? ((Map)value)[key] : ((List<object>)value)[Index(step)]);

        static int Index(object step) => (int)(long)step;

        void Put(List<object> path, object value) {
            object parent = At(path.Take(path.Count - 1)), step = path.LastOrDefault();
            if (step == null) View = (Map)value;
            else if (parent is Map map) map[(string)step] = value;
            else if (Index(step) == ((List<object>)parent).Count) ((List<object>)parent).Add(value);
            else ((List<object>)parent)[Index(step)] = value;
        }

        void Delete(List<object> path) {
            var parent = At(path.Take(path.Count - 1));
            if (parent is Map map) map.Remove((string)path.Last());
            else ((List<object>)parent).RemoveAt(Index(path.Last()));
        }

        void PutRows(List<object> path, List<object> fields, List<object> rows, List<object> paths) {
            var keys = (At(path) as Map)?.Keys.OrderBy(key => key.Length).ThenBy(key => key, StringComparer.Ordinal).ToList();
            for (int i = 0, place = 0; i < rows.Count;) {
                place += Index(rows[i++]);
                foreach (List<object> field in fields) {
                    var full = new List<object>(path) { keys != null ? keys[place] : (object)(long)place };
                    full.AddRange(field);
                    Put(full, rows[i++]);
                    paths.Add(full);
                }
            }
        }
    }

    static class Kind {
        public const long Hello = 1, Welcome = 2, Call = 3, Reply = 4, Push = 5, Ping = 6, Pong = 7, Goaway = 8, Bye = 9, Pulse = 10;
    }

    // Decides where to connect. Each round has the addresses that the app gave, and then one that the server named. Behind a proxy only
    // the given ones work, and each attempt at another one costs seconds.
    sealed class AddressBook {
        readonly string[] given;
        readonly Random random;
        readonly HashSet<string> tried = new HashSet<string>(); // learned addresses that have had their turn
        List<string> learned = new List<string>();
        Queue<string> round;
        bool isLearnedDue = true; // a learned address follows this round

        public AddressBook(string[] addresses, Random source) {
            given = addresses;
            random = source;
            round = new Queue<string>(given);
        }

        public IEnumerable<string> Given => given;
        public bool IsGiven(string address) => given.Contains(address);

        // from is the address of the node that names the others. The player's owner comes first: a call through it saves two hops.
        public void Learn(List<object> addresses, string from, bool useTls, string owner = null) {
            var named = Usable(addresses, from, useTls);
            int half = (named.Count + 1) / 2; // when all nodes are restarted one after the other, the first half was restarted already
            if (named.Count > 0) learned = Shuffled(named.Take(half)).Concat(Shuffled(named.Skip(half))).ToList();
            if (!string.IsNullOrEmpty(owner)) learned.InsertRange(0, Usable(new List<object> { owner }, from, useTls));
        }

        // A client that came by TLS wants TLS at other nodes, too.
        static List<string> Usable(List<object> addresses, string from, bool useTls) {
            string scheme = from.StartsWith("tls://") ? "tls://" : "";
            var named = addresses.OfType<string>().Select(a => Normalize(a.Contains("://") ? a : scheme + a)).ToList();
            named.RemoveAll(a => a == null || IsSecure(from, useTls) && !IsSecure(a, useTls));
            return named;
        }

        static bool IsSecure(string address, bool useTls) =>
            address.Contains("://") ? address.StartsWith("wss://") || address.StartsWith("tls://") : useTls;

        static readonly Dictionary<string, string> Schemes = new Dictionary<string, string> {
            { "tcp", "tcp" }, { "tls", "tls" }, { "ws", "ws" }, { "wss", "wss" }, { "http", "ws" }, { "https", "wss" },
        };

        // Returns the address with the scheme ws, wss, tls, tcp or none, or null if it is invalid.
        public static string Normalize(string address) {
            bool isUrl = address.Contains(":/");
            if (!Uri.TryCreate(isUrl ? address : "tcp://" + address, UriKind.Absolute, out var url) || url.Host == "") return null;
            if (!isUrl) return url.AbsolutePath == "/" ? address : null; // with a path, it may have lost its https://
            int end = address.IndexOf("://", StringComparison.Ordinal);
            return end > 0 && Schemes.TryGetValue(url.Scheme, out var scheme) ? scheme + address.Substring(end).Split('#')[0] : null;
        }

        // Begins a round after a connection to last has ended. A node that went silent would only cost another timeout.
        public void StartOver(string last, bool isSilent) {
            round = new Queue<string>(learned.Where(IsGiven).Concat(Shuffled(given)).Distinct().Where(a => a != last));
            if (IsGiven(last) && !isSilent) round.Enqueue(last);
            tried.Clear();
            tried.Add(last);
            isLearnedDue = true;
        }

        public void StartWithGiven() {
            round = new Queue<string>(given);
            isLearnedDue = true;
        }

        public string Peek() {
            if (round.Count > 0) return round.Peek();
            string address = isLearnedDue ? TakeLearned() : null;
            isLearnedDue = address == null;
            round = new Queue<string>(address == null ? given : new[] { address });
            return round.Peek();
        }

        public string Next() {
            Peek();
            return round.Dequeue();
        }

        string TakeLearned() {
            var candidates = learned.FindAll(a => !IsGiven(a));
            if (tried.IsSupersetOf(candidates)) tried.Clear();
            return candidates.Find(tried.Add);
        }

        IEnumerable<string> Shuffled(IEnumerable<string> addresses) => addresses.OrderBy(_ => random.Next());
    }

    // Keeps the client below the server's rate. It uses half of the burst, because the network may deliver frames closer together.
    sealed class Pace {
        double interval, window, usedUntil; // in ms

        public void SetLimits(long rate, long burst) {
            interval = rate > 0 ? 1000.0 / rate : 0;
            window = interval * Math.Max(burst / 2 - 1, 0);
        }

        public bool IsFree => usedUntil - window <= Client.Now;
        public void Charge() => usedUntil = Math.Max(usedUntil, Client.Now) + interval;
        public void Exhaust() => usedUntil = Math.Max(usedUntil, Client.Now + window + interval);
    }

    // Resumes the client's async methods inside Poll. A plain await or Task.Delay may need the thread pool, which WebGL does not have.
    sealed class PollScheduler {
        readonly List<Func<bool>> waiting = new List<Func<bool>>(); // each tries to resume one method

        public sealed class Awaiter<T> : INotifyCompletion {
            public PollScheduler Scheduler;
            public Func<bool> IsReady;
            public Func<T> Result;

            public Awaiter<T> GetAwaiter() => this;
            public bool IsCompleted => IsReady();
            public T GetResult() => Result();

            public void OnCompleted(Action resume) => Scheduler.waiting.Add(() => {
                if (!IsReady()) return false;
                resume();
                return true;
            });
        }

        public Awaiter<bool> Until(Func<bool> condition) => new Awaiter<bool> { Scheduler = this, IsReady = condition, Result = condition };

        public Awaiter<T> Await<T>(Task<T> task, long timeoutMs = long.MaxValue) {
            long began = Client.Now;
            return new Awaiter<T> {
                Scheduler = this,
                IsReady = () => task.IsCompleted || Client.Now - began > timeoutMs,
                Result = () => {
                    if (!task.IsCompleted) throw new TimeoutException("timed out after " + timeoutMs + " ms");
                    return task.GetAwaiter().GetResult();
                },
            };
        }

        public void Resume() {
            for (int i = 0; i < waiting.Count; i++) {
                if (waiting[i]()) waiting.RemoveAt(i--);
            }
        }
    }

    // ---- the default transport ----

    sealed class DotNetTransport : ITransport {
        const int AttemptDelayMs = 250; // the head start of each IP address of a name over the next
        const int OpenMs = 10000;       // after this time the client has given up, so a socket that is still opening is closed

        readonly Func<string> caPem;

        public DotNetTransport(Func<string> authorities) {
            caPem = authorities;
        }

        public async Task<ISocket> Open(Uri url, bool isText) {
            var stream = await OpenStream(url).ConfigureAwait(false);
            ReadAheadSocket socket;
            if (url.Scheme == "ws" || url.Scheme == "wss") {
                await OrClose(stream, MessageSocket.Upgrade(stream, url)).ConfigureAwait(false);
                socket = new MessageSocket(stream, isText);
            } else {
                socket = new StreamSocket(stream, isText);
            }
            socket.ReadAhead();
            return socket;
        }

        // A response in HTTP/1.0 has no chunks, and ends with its connection.
        public async Task<PostResponse> Post(Uri url, string bearer, string body) {
            using (var stream = await OpenStream(url).ConfigureAwait(false)) {
                string head = "POST " + url.AbsolutePath + " HTTP/1.0\r\nHost: " + url.Authority + "\r\n";
                if (bearer != null) head += "Authorization: Bearer " + bearer + "\r\n";
                var request = Encoding.UTF8.GetBytes(head + "Content-Length: " + Encoding.UTF8.GetByteCount(body) + "\r\n\r\n" + body);
                await stream.WriteAsync(request, 0, request.Length).ConfigureAwait(false);

                string response = await new StreamReader(stream).ReadToEndAsync().ConfigureAwait(false);
                var parts = response.Split(new[] { "\r\n\r\n" }, 2, StringSplitOptions.None);
                if (!int.TryParse(parts[0].Split(' ', '\r').ElementAtOrDefault(1), out int status)) throw new IOException("no HTTP response");
                return new PostResponse { Status = status, Body = parts.Last().Trim() };
            }
        }

        async Task<Stream> OpenStream(Uri url) {
            string pem = caPem();
            var authorities = pem == null ? null : Authorities.Parse(pem);
            var stream = new NetworkStream(await Connect(url.DnsSafeHost, url.Port).ConfigureAwait(false), ownsSocket: true);
            if (url.Scheme != "tls" && url.Scheme != "https" && url.Scheme != "wss") return stream;

            var handshake = StartTls(stream, url.DnsSafeHost, authorities);
            await OrClose(stream, handshake).ConfigureAwait(false);
            return handshake.Result;
        }

        static async Task<Stream> StartTls(Stream stream, string host, X509Certificate2[] authorities) {
            var secure = authorities == null ? new SslStream(stream) : Authorities.NewStream(stream, authorities);
            await secure.AuthenticateAsClientAsync(host).ConfigureAwait(false);
            return secure;
        }

        // Waits for a handshake, and closes the stream if that fails or takes too long.
        static async Task OrClose(Stream stream, Task handshake) {
            await Task.WhenAny(handshake, Task.Delay(OpenMs)).ConfigureAwait(false);
            if (handshake.Status != TaskStatus.RanToCompletion) stream.Dispose();
            await handshake.ConfigureAwait(false);
        }

        // Connects to the first address of a host that answers (Happy Eyeballs, RFC 8305). .NET tries one address after the other, and
        // waits for minutes at a dead one.
        static async Task<Socket> Connect(string host, int port) {
            var waiting = AlternateFamilies(await Resolve(host).ConfigureAwait(false));
            var attempts = new Dictionary<Task, Socket>();
            var timeout = Task.Delay(OpenMs);
            Exception failure = new IOException(host + " has no address");
            try {
                while (waiting.Count + attempts.Count > 0) {
                    try {
                        if (waiting.Count > 0) BeginAttempt(new IPEndPoint(waiting.Dequeue(), port), attempts);
                    } catch (SocketException error) { // the device has no such address family
                        failure = error;
                        continue;
                    }
                    var pause = waiting.Count > 0 ? Task.Delay(AttemptDelayMs) : timeout;
                    var first = await Task.WhenAny(attempts.Keys.Concat(new[] { pause })).ConfigureAwait(false);
                    if (first == timeout) throw new TimeoutException("no address of " + host + " has answered");
                    if (first == pause) continue;

                    var socket = attempts[first];
                    attempts.Remove(first);
                    if (first.Status == TaskStatus.RanToCompletion) return socket;
                    failure = first.Exception?.GetBaseException() ?? failure;
                    socket.Close();
                }
                throw failure;
            } finally {
                foreach (var loser in attempts.Values) loser.Close();
            }
        }

        static Task<IPAddress[]> Resolve(string host) =>
            IPAddress.TryParse(host, out var literal) ? Task.FromResult(new[] { literal }) : Dns.GetHostAddressesAsync(host);

        static Queue<IPAddress> AlternateFamilies(IPAddress[] found) {
            var families = found.Distinct().GroupBy(address => address.AddressFamily).ToList();
            return new Queue<IPAddress>(found.SelectMany((_, i) => families.SelectMany(family => family.Skip(i).Take(1))));
        }

        static void BeginAttempt(IPEndPoint to, Dictionary<Task, Socket> attempts) {
            var socket = new Socket(to.AddressFamily, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
            var attempt = Attempt(socket, to);
            attempt.ContinueWith(failed => failed.Exception, TaskScheduler.Default); // or an engine logs the losers as unobserved
            attempts.Add(attempt, socket);
        }

        static async Task Attempt(Socket socket, IPEndPoint to) {
            await Task.Factory.FromAsync(socket.BeginConnect, socket.EndConnect, to, null).ConfigureAwait(false);
        }
    }

    // Makes TLS trust further certificate authorities.
    static class Authorities {
        public static X509Certificate2[] Parse(string pem) {
            var blocks = pem.Split(new[] { "-----BEGIN CERTIFICATE-----" }, StringSplitOptions.None).Skip(1).ToArray();
            if (blocks.Length == 0) throw new FormatException("CaPem has no certificate: set it to the text of the file, not to its name");
            return blocks.Select(block => new X509Certificate2(Convert.FromBase64String(block.Split('-')[0]))).ToArray();
        }

        public static SslStream NewStream(Stream inner, X509Certificate2[] authorities) {
            bool isMonoTls = typeof(SslStream).Assembly.GetType("Mono.Net.Security.MonoTlsProviderFactory") != null;
            if (isMonoTls) return NewMonoStream(inner, authorities);
            return new SslStream(inner, false, (_, certificate, chain, errors) =>
                errors == SslPolicyErrors.None || IsIssuedBy(authorities, certificate, chain, errors));
        }

        // Mono's X509Chain cannot check ECDSA, which a cluster's CA uses, and its callback is not told of a wrong name. Its TLS library
        // checks both, but .NET has no such API to compile against.
        static SslStream NewMonoStream(Stream inner, X509Certificate2[] authorities) {
            object settings = Activator.CreateInstance(MonoType("MonoTlsSettings"));
            settings.GetType().GetProperty("TrustAnchors").SetValue(settings, new X509CertificateCollection(authorities));
            object provider = MonoType("MonoTlsProviderFactory").GetMethod("GetProvider", Type.EmptyTypes).Invoke(null, null);
            object stream = MonoType("MonoTlsProvider").GetMethod("CreateSslStream").Invoke(provider, new[] { inner, false, settings });
            return (SslStream)MonoType("IMonoSslStream").GetProperty("SslStream").GetValue(stream);
        }

        static Type MonoType(string name) =>
            Type.GetType("Mono.Security.Interface." + name + ", Mono.Security, Version=4.0.0.0, PublicKeyToken=0738eb9f132ed756") ??
            throw new NotSupportedException("CaPem needs Mono.Security.Interface, which was stripped: keep it in link.xml");

        // .NET Standard 2.0 cannot be given other roots. So this builds the chain with any root, and then looks which one it has.
        static bool IsIssuedBy(X509Certificate2[] authorities, X509Certificate certificate, X509Chain sent, SslPolicyErrors errors) {
            if ((errors & ~SslPolicyErrors.RemoteCertificateChainErrors) != 0) return false; // there is none, or it is for another name
            using (var chain = new X509Chain()) {
                chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
                chain.ChainPolicy.VerificationFlags = X509VerificationFlags.AllowUnknownCertificateAuthority;
                chain.ChainPolicy.ExtraStore.AddRange(authorities);
                if (sent != null) chain.ChainPolicy.ExtraStore.AddRange(sent.ChainPolicy.ExtraStore);
                chain.Build(new X509Certificate2(certificate));

                var root = chain.ChainElements.Cast<X509ChainElement>().LastOrDefault()?.Certificate;
                bool isSound = chain.ChainStatus.All(status => (status.Status & ~X509ChainStatusFlags.UntrustedRoot) == 0);
                return isSound && root != null && authorities.Any(authority => authority.RawData.SequenceEqual(root.RawData));
            }
        }
    }

    // Reads ahead in the background, so a slow frame of the game does not delay the time at which a frame counts as arrived.
    abstract class ReadAheadSocket : ISocket {
        protected const int MaxInput = 1 << 20; // bytes of one frame from the server
        const int MaxUnread = 1024;             // frames that wait for Poll
        const int FlushMs = 400;                // how long Close waits for the last frames; the app may exit right after it

        struct Frame {
            public byte[] Bytes;
            public long Arrived;
            public ExceptionDispatchInfo Failure; // set instead of Bytes when the connection has ended
        }

        readonly ConcurrentQueue<Frame> unread = new ConcurrentQueue<Frame>();
        readonly SemaphoreSlim space = new SemaphoreSlim(MaxUnread);
        readonly Stream stream;
        readonly object writeLock = new object(); // a WebSocket's reader writes too
        Task writing = Task.CompletedTask;
        volatile bool isClosed;
        volatile bool hasNewBytes; // since the last TryRead

        protected byte[] Input = new byte[4096];
        protected int Start, End; // of the bytes that are read and not yet returned

        protected ReadAheadSocket(Stream connection) {
            stream = connection;
        }

        protected abstract Task<byte[]> ReadFrame();
        protected abstract byte[] Delimit(byte[] frame);

        protected async Task ReadMore() {
            if (End - Start > MaxInput) throw TooLong();
            Buffer.BlockCopy(Input, Start, Input, 0, End -= Start);
            Start = 0;
            if (End == Input.Length) Array.Resize(ref Input, 2 * End);
            int n = await stream.ReadAsync(Input, End, Input.Length - End).ConfigureAwait(false);
            End += n > 0 ? n : throw new EndOfStreamException("the connection was closed");
            hasNewBytes = true;
        }

        protected async Task<byte[]> Read(long length) {
            if (length > MaxInput || length < 0) throw TooLong();
            while (End - Start < length) await ReadMore().ConfigureAwait(false);
            var bytes = new byte[length];
            Buffer.BlockCopy(Input, Start, bytes, 0, bytes.Length);
            Start += bytes.Length;
            return bytes;
        }

        protected async Task<long> ReadNumber(int size) =>
            (await Read(size).ConfigureAwait(false)).Aggregate(0L, (n, next) => n << 8 | next);

        protected static IOException TooLong() => new IOException("a frame of more than " + MaxInput + " bytes");

        public async void ReadAhead() {
            try {
                while (!isClosed) {
                    var bytes = await ReadFrame().ConfigureAwait(false);
                    unread.Enqueue(new Frame { Bytes = bytes, Arrived = Client.Now });
                    await space.WaitAsync().ConfigureAwait(false);
                }
            } catch (Exception error) {
                unread.Enqueue(new Frame { Failure = ExceptionDispatchInfo.Capture(error) });
            }
        }

        public bool TryRead(out byte[] frame, out long waitedMs) {
            bool hasNext = unread.TryDequeue(out var next);
            frame = next.Bytes;
            waitedMs = Client.Now - next.Arrived;
            bool isAlive = hasNewBytes;
            hasNewBytes = false;
            if (!hasNext) return isAlive;
            next.Failure?.Throw();
            space.Release();
            return true;
        }

        public void Write(byte[] frame) => WriteRaw(Delimit(frame));

        protected void WriteRaw(byte[] bytes) {
            lock (writeLock) writing = WriteAfter(writing, bytes);
        }

        async Task WriteAfter(Task earlier, byte[] bytes) {
            await earlier.ConfigureAwait(false);
            try {
                await stream.WriteAsync(bytes, 0, bytes.Length).ConfigureAwait(false);
            } catch (Exception) {
                // Reading fails too, after the frames that have arrived. A GOAWAY among them says more than this exception.
            }
        }

        // Writes need the thread pool. If that is busy for longer, Close leaves the connection open for them, or the BYE would be lost.
        public void Close(bool flush) {
            bool isLingering = flush && !writing.Wait(FlushMs);
            isClosed = true;
            space.Release();
            if (isLingering) Task.WhenAny(writing, Task.Delay(10000)).ContinueWith(_ => DisposeQuietly(), TaskScheduler.Default);
            else DisposeQuietly();
        }

        void DisposeQuietly() {
            try {
                stream.Dispose();
            } catch (IOException) {
                // TLS could not say goodbye on a dead connection.
            }
        }
    }

    sealed class StreamSocket : ReadAheadSocket {
        readonly bool isText;

        public StreamSocket(Stream connection, bool text) : base(connection) {
            isText = text;
        }

        protected override async Task<byte[]> ReadFrame() {
            if (!isText) return await Read(await ReadNumber(4).ConfigureAwait(false)).ConfigureAwait(false);
            int lineEnd;
            while ((lineEnd = Array.IndexOf(Input, (byte)'\n', Start, End - Start)) < 0) await ReadMore().ConfigureAwait(false);
            return await Read(lineEnd + 1 - Start).ConfigureAwait(false);
        }

        protected override byte[] Delimit(byte[] frame) {
            var length = new byte[] { 0, (byte)(frame.Length >> 16), (byte)(frame.Length >> 8), (byte)frame.Length };
            return (isText ? frame.Concat(new[] { (byte)'\n' }) : length.Concat(frame)).ToArray();
        }
    }

    // The client's side of RFC 6455, without compression. ClientWebSocket opens its own socket, so it has neither Connect's race nor CaPem.
    sealed class MessageSocket : ReadAheadSocket {
        const int Text = 1, Binary = 2, Closing = 8, Ping = 9, Pong = 10;
        const int Final = 0x80, Reserved = 0x70, Masked = 0x80;
        const int MaxHeadBytes = 16 << 10; // of the response to the upgrade

        static readonly RandomNumberGenerator Entropy = RandomNumberGenerator.Create();
        readonly int opcode;

        public MessageSocket(Stream connection, bool isText) : base(connection) {
            opcode = isText ? Text : Binary;
        }

        public static async Task Upgrade(Stream stream, Uri url) {
            string key = Convert.ToBase64String(RandomBytes(16));
            var request = Encoding.UTF8.GetBytes("GET " + url.PathAndQuery + " HTTP/1.1\r\nHost: " + url.Authority + "\r\n" +
                "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n" +
                "Sec-WebSocket-Key: " + key + "\r\n\r\n");
            await stream.WriteAsync(request, 0, request.Length).ConfigureAwait(false);

            // A frame may follow the response at once, so this reads single bytes.
            string head = "";
            for (var piece = new byte[1]; !head.EndsWith("\r\n\r\n", StringComparison.Ordinal) && head.Length < MaxHeadBytes;) {
                int n = await stream.ReadAsync(piece, 0, piece.Length).ConfigureAwait(false);
                head += n > 0 ? Encoding.ASCII.GetString(piece, 0, n) : throw new EndOfStreamException("the connection was closed");
            }
            string status = head.Split('\r')[0];
            if (status.Split(' ').ElementAtOrDefault(1) != "101") throw new IOException("the WebSocket was refused: " + status);

            const string Name = "Sec-WebSocket-Accept:";
            string accept = head.Split('\n').FirstOrDefault(line => line.StartsWith(Name, StringComparison.OrdinalIgnoreCase));
            accept = accept?.Substring(Name.Length).Trim();
            if (accept != AcceptOf(key)) throw new IOException("the response has a wrong Sec-WebSocket-Accept");
        }

        static string AcceptOf(string key) {
            using (var sha1 = SHA1.Create()) {
                return Convert.ToBase64String(sha1.ComputeHash(Encoding.ASCII.GetBytes(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11")));
            }
        }

        static byte[] RandomBytes(int count) {
            var bytes = new byte[count];
            lock (Entropy) Entropy.GetBytes(bytes);
            return bytes;
        }

        protected override async Task<byte[]> ReadFrame() {
            var message = new MemoryStream();
            while (message.Length <= MaxInput) {
                var head = await Read(2).ConfigureAwait(false);
                if ((head[0] & Reserved) != 0 || (head[1] & Masked) != 0) throw new IOException("no WebSocket frame of a server");
                long length = head[1] < 126 ? head[1] : await ReadNumber(head[1] == 126 ? 2 : 8).ConfigureAwait(false);
                var data = await Read(length).ConfigureAwait(false);

                int kind = head[0] & 15;
                if (kind == Closing) throw new EndOfStreamException("the WebSocket was closed");
                if (kind == Ping) WriteRaw(Delimit(data, Pong));
                if (kind > Closing) continue;
                message.Write(data, 0, data.Length);
                if ((head[0] & Final) != 0) return message.ToArray();
            }
            throw TooLong();
        }

        protected override byte[] Delimit(byte[] frame) => Delimit(frame, opcode);

        static byte[] Delimit(byte[] data, int kind) {
            var length = data.Length < 126 ? new[] { Masked | data.Length } : new[] { Masked | 126, data.Length >> 8, data.Length & 255 };
            var mask = RandomBytes(4);
            var head = new[] { Final | kind }.Concat(length).Select(n => (byte)n);
            return head.Concat(mask).Concat(data.Select((b, i) => (byte)(b ^ mask[i % 4]))).ToArray();
        }
    }

    // ---- codecs, without reflection: Unity strips what reflection needs ----

    // Body encodes what follows a call's ref, and Call puts the ref in front. So the app may change its payload after the call.
    sealed class Codec {
        public static readonly Codec Json = new Codec(), Msgpack = new Codec();

        public byte[] Encode(object value) {
            if (this == Msgpack) return new Packer().Write(value).Bytes.ToArray();
            var text = new StringBuilder();
            Gamed.Json.Write(text, value);
            return Encoding.UTF8.GetBytes(text.ToString());
        }

        public object Decode(byte[] bytes) =>
            this == Msgpack ? new Unpacker(bytes).Value() : new Json(Encoding.UTF8.GetString(bytes)).Value();

        public byte[] Body(params object[] fields) => Encode(fields).Skip(1).ToArray();

        public byte[] Call(long number, byte[] body) {
            var head = Encode(new[] { Kind.Call, number });
            if (this == Msgpack) head[0] = 0x95; // an array of five
            else head[head.Length - 1] = (byte)',';
            return head.Concat(body).ToArray();
        }

        // Returns a number of any type as a long, a ulong beyond that, or a finite double. An enum is its number.
        public static object NumberOf(object value) {
            if (value is ulong large && large > long.MaxValue) return large;
            var code = Convert.GetTypeCode(value);
            if (code >= TypeCode.SByte && code <= TypeCode.UInt64) return Convert.ToInt64(value);
            bool isFraction = code >= TypeCode.Single && code <= TypeCode.Decimal;
            // Through decimal digits, 0.1f stays 0.1.
            string digits = isFraction && !(value is double) ? Convert.ToString(value, CultureInfo.InvariantCulture) : null;
            double n = value as double? ?? (digits == null ? double.NaN : double.Parse(digits, CultureInfo.InvariantCulture));
            if (double.IsNaN(n) || double.IsInfinity(n)) throw new GamedException("invalid", "a payload cannot hold " + value);
            return n;
        }
    }

    sealed class Json {
        readonly string text;
        int at;

        public Json(string from) {
            text = from;
        }

        public static void Write(StringBuilder to, object value) {
            if (value == null) to.Append("null");
            else if (value is bool flag) to.Append(flag ? "true" : "false");
            else if (value is string words) WriteText(to, words);
            else if (value is byte[] data) WriteText(to, Convert.ToBase64String(data));
            else if (value is IDictionary map) WriteMap(to, map);
            else if (value is IEnumerable list) WriteList(to, list);
            else WriteNumber(to, Codec.NumberOf(value));
        }

        static void WriteNumber(StringBuilder to, object n) {
            to.Append(((IFormattable)n).ToString(n is double ? "R" : "D", CultureInfo.InvariantCulture));
        }

        static void WriteText(StringBuilder to, string words) {
            to.Append('"');
            foreach (char c in words) {
                if (c < ' ' || c == '"' || c == '\\') to.Append("\\u").Append(((int)c).ToString("x4"));
                else to.Append(c);
            }
            to.Append('"');
        }

        static void WriteMap(StringBuilder to, IDictionary map) {
            string comma = "";
            to.Append('{');
            foreach (DictionaryEntry pair in map) {
                WriteText(to.Append(comma), Convert.ToString(pair.Key, CultureInfo.InvariantCulture));
                Write(to.Append(':'), pair.Value);
                comma = ",";
            }
            to.Append('}');
        }

        static void WriteList(StringBuilder to, IEnumerable list) {
            string comma = "";
            to.Append('[');
            foreach (var element in list) {
                Write(to.Append(comma), element);
                comma = ",";
            }
            to.Append(']');
        }

        public object Value(int depth = 0) {
            if (depth > Unpacker.MaxDepth) throw new FormatException("a value is nested too deep");
            char first = Next();
            if (first == '"') return Text();
            if (first != '{' && first != '[') return Word();
            var map = first == '{' ? new Map() : null;
            var list = first == '[' ? new List<object>() : null;
            for (at++; Next() != '}' && Next() != ']';) {
                if (map != null) map[Text()] = Value(depth + 1);
                else list.Add(Value(depth + 1));
            }
            at++;
            return (object)map ?? list;
        }

        char Next() {
            while (text[at] <= ' ' || text[at] == ',' || text[at] == ':') at++;
            return text[at];
        }

        object Word() {
            int from = at;
            while (at < text.Length && ",]} \t\r\n".IndexOf(text[at]) < 0) at++;
            string word = text.Substring(from, at - from);
            if (word == "null") return null;
            if (word == "true" || word == "false") return word == "true";
            if (long.TryParse(word, NumberStyles.Integer, CultureInfo.InvariantCulture, out long n)) return n;
            if (ulong.TryParse(word, NumberStyles.Integer, CultureInfo.InvariantCulture, out ulong large)) return large;
            return double.Parse(word, CultureInfo.InvariantCulture);
        }

        string Text() {
            var to = new StringBuilder();
            for (Next(), at++; text[at] != '"'; at++) {
                if (text[at] != '\\') {
                    to.Append(text[at]);
                } else if (text[++at] == 'u') {
                    to.Append((char)Convert.ToInt32(text.Substring(at + 1, 4), 16));
                    at += 4;
                } else {
                    int escape = "nrtbf".IndexOf(text[at]);
                    to.Append(escape < 0 ? text[at] : "\n\r\t\b\f"[escape]);
                }
            }
            at++;
            return to.ToString();
        }
    }

    sealed class Packer {
        public readonly List<byte> Bytes = new List<byte>();

        public Packer Write(object value) {
            if (value == null) {
                Bytes.Add(0xc0);
            } else if (value is bool flag) {
                Bytes.Add(flag ? (byte)0xc3 : (byte)0xc2);
            } else if (value is string text) {
                Length(Encoding.UTF8.GetByteCount(text), 0xa0, 32, 0xda).Bytes.AddRange(Encoding.UTF8.GetBytes(text));
            } else if (value is byte[] data) {
                Length(data.Length, 0, 0, 0xc5).Bytes.AddRange(data);
            } else if (value is IDictionary map) {
                Length(map.Count, 0x80, 16, 0xde);
                foreach (DictionaryEntry pair in map) Write(pair.Key).Write(pair.Value);
            } else if (value is IEnumerable list) {
                var elements = list.Cast<object>().ToList();
                Length(elements.Count, 0x90, 16, 0xdc);
                foreach (var element in elements) Write(element);
            } else {
                Number(Codec.NumberOf(value));
            }
            return this;
        }

        Packer Number(object value) {
            if (value is double fraction) return Coded(0xcb, 8, BitConverter.DoubleToInt64Bits(fraction));
            if (value is ulong large) return Coded(0xcf, 8, unchecked((long)large));
            long n = (long)value;
            if (n >= -32 && n < 128) return Coded((int)(n & 0xff), 0, 0);
            if (n >= short.MinValue && n <= short.MaxValue) return Coded(0xd1, 2, n);
            return n >= int.MinValue && n <= int.MaxValue ? Coded(0xd2, 4, n) : Coded(0xd3, 8, n);
        }

        // Lengths below shortLimit fit into the first byte. longCode is the first byte for 16 bits, and the next code is that for 32 bits.
        Packer Length(int n, int shortCode, int shortLimit, int longCode) {
            if (n < shortLimit) return Coded(shortCode | n, 0, 0);
            return n <= ushort.MaxValue ? Coded(longCode, 2, n) : Coded(longCode + 1, 4, n);
        }

        Packer Coded(int code, int size, long n) {
            Bytes.Add((byte)code);
            for (int shift = 8 * size - 8; shift >= 0; shift -= 8) Bytes.Add((byte)(n >> shift & 0xff));
            return this;
        }
    }

    sealed class Unpacker {
        public const int MaxDepth = 32; // the server sends at most 16 levels; a stack overflow cannot be caught
        readonly byte[] bytes;
        int at, depth;

        public Unpacker(byte[] from) {
            bytes = from;
        }

        public object Value() {
            int code = bytes[at++];
            if (code < 0x80) return (long)code;
            if (code >= 0xe0) return code - 256L;
            if (code < 0x90) return MapOf(code & 15);
            if (code < 0xa0) return ListOf(code & 15);
            if (code < 0xc0) return Encoding.UTF8.GetString(Take(code & 31));
            switch (code) {
                case 0xc0: return null;
                case 0xc2: case 0xc3: return code == 0xc3;
                case 0xc4: case 0xc5: case 0xc6: return Take(Unsigned(1 << (code - 0xc4)));
                case 0xca: return (double)BitConverter.ToSingle(BitConverter.GetBytes(unchecked((int)Unsigned(4))), 0);
                case 0xcb: return BitConverter.Int64BitsToDouble(Unsigned(8));
                case 0xcc: case 0xcd: case 0xce: return Unsigned(1 << (code - 0xcc));
                case 0xcf: return Widest(Unsigned(8));
                case 0xd0: case 0xd1: case 0xd2: case 0xd3: return Signed(1 << (code - 0xd0));
                case 0xd9: case 0xda: case 0xdb: return Encoding.UTF8.GetString(Take(Unsigned(1 << (code - 0xd9))));
                case 0xdc: case 0xdd: return ListOf(Unsigned(2 << (code - 0xdc)));
                case 0xde: case 0xdf: return MapOf(Unsigned(2 << (code - 0xde)));
                default: throw new FormatException("msgpack code " + code);
            }
        }

        long Unsigned(int size) => Take(size).Aggregate(0L, (n, next) => n << 8 | next);

        static object Widest(long bits) => bits < 0 ? (object)unchecked((ulong)bits) : bits; // a ulong beyond long, as from JSON

        long Signed(int size) => Unsigned(size) << (64 - 8 * size) >> (64 - 8 * size);

        byte[] Take(long n) {
            if (n > bytes.Length - at) throw new FormatException("a msgpack value is cut short");
            var taken = new byte[n];
            Buffer.BlockCopy(bytes, at, taken, 0, taken.Length);
            at += taken.Length;
            return taken;
        }

        List<object> ListOf(long n) {
            if (++depth > MaxDepth) throw new FormatException("a value is nested too deep");
            var list = new List<object>();
            while (list.Count < n) list.Add(Value());
            depth--;
            return list;
        }

        Map MapOf(long n) {
            var map = new Map();
            var fields = ListOf(2 * n);
            for (int i = 0; i < fields.Count; i += 2) map[Convert.ToString(fields[i], CultureInfo.InvariantCulture) ?? ""] = fields[i + 1];
            return map;
        }
    }
}
