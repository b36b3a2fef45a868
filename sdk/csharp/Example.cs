// Says hello in the chat, and shows what others say: mcs Example.cs Gamed.cs && mono Example.exe ann
#if !UNITY_5_3_OR_NEWER // Unity compiles every file of a package
using System;
static class Example {
    static void Main(string[] args) {
        var client = new Gamed.Client("localhost:7300") { Name = args[0] };
        var joined = client.Join("chat:lobby", (e, p) => { if (e == "said") Console.WriteLine(p.Text("from") + ": " + p.Text("text")); });
        client.Call("chat:lobby", "say", new Gamed.Map { { "text", "hello" } }); // calls keep their order; await one for its answer
        for (; !joined.IsFaulted; System.Threading.Thread.Sleep(10)) client.Poll(); // a game engine calls Poll in each frame
    }
}
#endif
