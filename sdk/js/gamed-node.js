// The JavaScript client of gamed for Node: gamed.js plus TCP and TLS. package.json selects this file in Node, so that a bundler for
// browsers or phones never sees Node's modules.
import net from "node:net";
import tls from "node:tls";
import { Client } from "./gamed.js";

export * from "./gamed.js";

const MAX_FRAME_BYTES = 1 << 20;

/** Connects a player. "HOST:PORT" and "tls://HOST:PORT" use TCP. https, http, wss and ws use WebSocket, which needs Node 22. */
export function connect(addresses, options) {
  return new Client([].concat(addresses), options || {}, dialTCP);
}

function dialTCP({ host, port, isSecure, isText }, on) {
  const target = { host: host.replace(/^\[|\]$/g, ""), port: Number(port) }; // an IPv6 address has brackets
  const socket = isSecure ? tls.connect({ ...target, servername: net.isIP(target.host) ? undefined : host }) : net.connect(target);
  const framing = isText ? lines : lengthPrefixed;
  let rest = Buffer.alloc(0); // a frame may come in pieces

  socket.setNoDelay(true);
  socket.on(isSecure ? "secureConnect" : "connect", () => on.open());
  socket.on("data", (bytes) => {
    rest = Buffer.concat([rest, bytes]);
    for (let cut; (cut = framing.cut(rest)); rest = rest.subarray(cut.end)) on.frame(cut.frame);
    if (rest.length > MAX_FRAME_BYTES) on.close("a frame is too long");
  });
  socket.on("error", (error) => on.close(error));
  socket.on("close", () => on.close("the connection was closed"));

  return {
    write: (frame) => socket.write(framing.delimit(frame)),
    close: () => (socket.connecting ? socket.destroy() : socket.end().unref()),
  };
}

// A framing separates the frames in a stream. `cut` returns the first frame and where it ends, or null if it is incomplete.

const lines = {
  delimit: (text) => text + "\n",
  cut(bytes) {
    const end = bytes.indexOf("\n") + 1;
    return end ? { frame: bytes.toString("utf8", 0, end), end } : null;
  },
};

const lengthPrefixed = {
  delimit(bytes) {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(bytes.length);
    return Buffer.concat([length, bytes]);
  },
  cut(bytes) {
    if (bytes.length < 4) return null;
    // A length beyond the limit gives an empty frame, which fails at once.
    if (bytes.readUInt32BE(0) > MAX_FRAME_BYTES) return { frame: bytes.subarray(0, 0), end: bytes.length };
    const end = 4 + bytes.readUInt32BE(0);
    return end <= bytes.length ? { frame: bytes.subarray(4, end), end } : null;
  },
};
