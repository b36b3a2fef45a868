using System;

static class Typed {
    static void Main(string[] args) {
        var client = new Gamed.Client(args[0]) { Name = "ann" };
        var room = new Games.ChatTopic(client, "chat:lobby");
        bool hasHeard = false;
        room.OnState += now => Console.WriteLine("member " + now.Members[0]);
        room.OnSaid += line => { Console.WriteLine(line.From + " said " + line.Text); hasHeard = true; };
        var echo = client.Call("echo:", "values", new Gamed.Map { { "id", ulong.MaxValue }, { "data", new byte[] { 1, 200 } } });
        var joined = room.JoinAsync();
        var said = room.SayAsync(new Games.ChatLine { Text = "hello" });
        while (!said.IsFaulted && !(hasHeard && echo.IsCompleted && said.IsCompleted)) {
            client.Poll();
            System.Threading.Thread.Sleep(5);
        }
        joined.Wait();
        said.Wait();
        if ((ulong)echo.Result["id"] != ulong.MaxValue || echo.Result.Bytes("data")[1] != 200) Console.WriteLine("a value has changed");
        client.Close();
    }
}
