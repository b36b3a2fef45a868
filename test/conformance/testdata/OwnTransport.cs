// Plays through a transport of its own while the thread pool is blocked, as in Unity's WebGL. Only this transport can resolve the
// client's address. The arguments are the node's address and an old guest token.
using System;
using System.Collections.Generic;
using System.IO;
using System.Net.Sockets;
using System.Text;
using System.Threading;
using System.Threading.Tasks;
using Gamed;

sealed class OwnTransport : ITransport {
    static readonly Queue<Action> nextFrame = new Queue<Action>();
    static Uri node;
    static bool failsNextWrite, failsNextPost, ignoresNextPost;

    // With an engine's context, .NET sends the continuation of ConfigureAwait(false) to the thread pool.
    sealed class EngineContext : SynchronizationContext { }

    sealed class LineSocket : ISocket {
        readonly TcpClient tcp = new TcpClient(node.Host, node.Port);

        public bool TryRead(out byte[] frame, out long waitedMs) {
            var line = new List<byte>();
            if (tcp.Client.Poll(0, SelectMode.SelectRead)) {
                for (int next; (next = tcp.GetStream().ReadByte()) != '\n'; line.Add((byte)next)) {
                    if (next < 0) throw new EndOfStreamException();
                }
            }
            frame = line.ToArray();
            waitedMs = 0;
            return frame.Length > 0;
        }

        public void Write(byte[] frame) {
            if (Take(ref failsNextWrite)) throw new IOException("planned");
            tcp.Client.Send(Encoding.UTF8.GetBytes(Encoding.UTF8.GetString(frame) + "\n"));
        }

        public void Close(bool flush) => tcp.Close();
    }

    public Task<ISocket> Open(Uri url, bool isText) => Later<ISocket>(new LineSocket());

    public Task<PostResponse> Post(Uri url, string bearer, string body) {
        if (Take(ref ignoresNextPost)) return new TaskCompletionSource<PostResponse>().Task;
        if (Take(ref failsNextPost)) return Later(new PostResponse { Status = 502, Body = "planned" });
        using (var tcp = new TcpClient(node.Host, node.Port)) {
            string route = url.AbsoluteUri.Replace("https://game.invalid/play", "");
            tcp.Client.Send(Encoding.UTF8.GetBytes($"POST {route} HTTP/1.0\r\nHost: {node.Authority}\r\nContent-Length: {body.Length}\r\n\r\n{body}"));
            string text = new StreamReader(tcp.GetStream()).ReadToEnd();
            return Later(new PostResponse { Status = int.Parse(text.Split(' ')[1]), Body = text.Substring(text.IndexOf("\r\n\r\n") + 4) });
        }
    }

    static bool Take(ref bool flag) {
        bool wasSet = flag;
        flag = false;
        return wasSet;
    }

    static Task<T> Later<T>(T result) {
        var source = new TaskCompletionSource<T>();
        nextFrame.Enqueue(() => source.SetResult(result));
        return source.Task;
    }

    static void Run(Client client, string step, Task task) {
        for (var deadline = DateTime.UtcNow.AddMinutes(1); !task.IsCompleted; Thread.Sleep(5)) {
            if (DateTime.UtcNow > deadline) throw new TimeoutException(step);
            while (nextFrame.Count > 0) nextFrame.Dequeue()();
            client.Poll();
        }
        task.Wait();
        Console.WriteLine(step);
    }

    static void BlockThreadPool() {
        int size = Environment.ProcessorCount;
        if (!ThreadPool.SetMaxThreads(size, size)) throw new InvalidOperationException("cannot limit the thread pool");
        for (int i = 0; i < size; i++) ThreadPool.QueueUserWorkItem(_ => Thread.Sleep(Timeout.Infinite));
    }

    static void Main(string[] args) {
        node = new Uri("tcp://" + args[0]);
        BlockThreadPool();
        SynchronizationContext.SetSynchronizationContext(new EngineContext());

        var guest = new Client("wss://game.invalid/play") { Guest = true, Transport = new OwnTransport() };
        Run(guest, "login", guest.Call("bank:", "balance"));
        failsNextWrite = true;
        Run(guest, "resume", guest.Call("bank:", "balance"));
        failsNextPost = true;
        Run(guest, "erase", guest.Erase());

        var returning = new Client("wss://game.invalid/play") { Token = () => Later(args[1]), Transport = new OwnTransport() };
        ignoresNextPost = true;
        returning.Error += error => Console.WriteLine("error " + error.Code);
        Run(returning, "renewal timeout", returning.Call("bank:", "balance"));

        returning.Reconnecting += () => { throw new Exception("first"); };
        returning.Reconnecting += () => { throw new Exception("second"); };
        failsNextWrite = true;
        try {
            Run(returning, "no exception", returning.Call("bank:", "balance"));
        } catch (AggregateException several) {
            Console.WriteLine(several.InnerExceptions.Count + " exceptions");
        }
        returning.Close();
    }
}
