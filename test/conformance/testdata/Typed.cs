using System;

static class Typed {
    static void Main(string[] args) {
        var client = new Gamed.Client(args[0]) { Name = "ann" };
        var room = new Games.ChatTopic(client, "chat:lobby");
        bool hasHeard = false;
        room.OnState += now => Console.WriteLine("member " + now.Members[0]);
        room.OnSaid += line => { Console.WriteLine(line.From + " said " + line.Text); hasHeard = true; };
        var joined = room.JoinAsync();
        var said = room.SayAsync(new Games.ChatLine { Text = "hello" });
        while (!said.IsFaulted && !(hasHeard && said.IsCompleted)) {
            client.Poll();
            System.Threading.Thread.Sleep(5);
        }
        joined.Wait();
        said.Wait();
        client.Close();
    }
}
