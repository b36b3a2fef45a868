"""wire: the few frames of the player protocol that show.py and deposit.py send, and sockets for them."""
import resource
import socket
import struct

HELLO, WELCOME, CALL, REPLY, PUSH, PING, PONG = range(1, 8)
OK = b'\xa2ok'


def msgpack(v):
    """Encodes what these scripts send: short lists and maps, texts below 256 bytes, and numbers that are not negative."""
    match v:
        case dict():
            return bytes([0x80 + len(v)]) + b''.join(msgpack(x) for pair in v.items() for x in pair)
        case list():
            return bytes([0x90 + len(v)]) + b''.join(msgpack(x) for x in v)
        case str():
            return bytes([0xa0 + len(v)] if len(v) < 32 else [0xd9, len(v)]) + v.encode('ascii')
        case float():
            return struct.pack('>Bd', 0xcb, v)
    return bytes([v]) if v < 128 else struct.pack('>BI', 0xce, v)


def framed(body):
    return len(body).to_bytes(4, 'big') + body


def hello(player):
    return framed(msgpack([HELLO, dict(v=1, name=player)]))


def call(ref, topic, event, **payload):
    return framed(msgpack([CALL, ref, topic, event, payload]))


def split(data):
    """(the bodies of the whole frames in data, the rest). A body's second byte is its kind."""
    bodies = []
    while len(data) >= 4 and len(data) >= (end := 4 + int.from_bytes(data[:4], 'big')):
        bodies.append(data[4:end])
        data = data[end:]
    return bodies, data


def dial(port):
    s = socket.socket()
    s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    s.connect(('127.0.0.1', port))
    return s


def allow_many_sockets():
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
