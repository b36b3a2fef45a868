# /etc/gamed/gamed.yaml. `gamed node config --config FILE` checks it, `gamed serve --help` explains every setting.
cluster: production
# All nodes can use the same list; a node skips itself.
join: [10.0.0.1:7302, 10.0.0.2:7302, 10.0.0.3:7302]
# The cluster is founded when so many nodes have met. It must be more than half of all nodes.
expect: 3
# Nodes that may fail together, as in one rack or data centre, get the same zone.
# zone: a
listen: 0.0.0.0:7300
mesh: 0.0.0.0:7301
gossip: 0.0.0.0:7302
admin: 127.0.0.1:7303
drain-timeout: 75s
data-dir: /var/lib/gamed
# Serve only what you need. With a server of your own, name its games.
games: [trivia, bank]

# Made by `gamed certs` and `gamed token`; readable for root alone, systemd hands them to the node.
auth: jwt
auth-key-file: /run/credentials/gamed.service/gamed_check.json
tls-cert: /run/credentials/gamed.service/gamed_players.pem
tls-key: /run/credentials/gamed.service/gamed_players.key
gossip-key-file: /run/credentials/gamed.service/gamed_gossip.key
mesh-ca: /run/credentials/gamed.service/gamed_ca.pem
mesh-cert: /run/credentials/gamed.service/gamed_node.pem
mesh-key: /run/credentials/gamed.service/gamed_node.key
