// The JavaScript client of gamed for Node: gamed.js on Node's sockets. package.json selects this file in Node, so that a bundler for
// browsers or phones never sees Node's modules.
import crypto from "node:crypto";
import dns from "node:dns/promises";
import http from "node:http";
import net from "node:net";
import tls from "node:tls";
import zlib from "node:zlib";
import { Client } from "./gamed.js";

export * from "./gamed.js";

const MAX_FRAME_BYTES = 1 << 20;
const ATTEMPT_DELAY_MS = 250; // the head start of each IP address over the next
const LINGER_MS = 2000; // for the last writes of a closed socket, such as BYE
const WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"; // RFC 6455

/** Connects a player. "HOST:PORT" and "tls://HOST:PORT" use TCP. https, http, wss and ws use WebSocket. */
export function connect(addresses, options) {
  return new Client([].concat(addresses), options || {}, { dial, post });
}

// ---- sockets ----

// Connects to the first address of a host that answers (Happy Eyeballs, RFC 8305). Node's own autoSelectFamily drops each attempt when it
// begins the next, so with a round trip of over 250 ms it can reach only the last address.
async function openTCP(host, port, signal) {
  const found = await dns.lookup(host, { all: true, verbatim: true });
  const families = [true, false].map((isFirst) => found.filter(({ family }) => (family === found[0].family) === isFirst));
  const waiting = found.flatMap((_, i) => [families[0][i], families[1][i]]).filter(Boolean);
  const attempts = new Set();
  let timer;

  return new Promise((resolve, reject) => {
    const finish = (winner, error) => {
      clearTimeout(timer);
      attempts.delete(winner);
      for (const loser of attempts) loser.destroy();
      attempts.clear();
      if (winner) resolve(winner);
      else reject(error);
    };
    const tryNext = () => {
      clearTimeout(timer);
      const socket = net.connect({ host: waiting.shift().address, port, noDelay: true });
      attempts.add(socket);
      socket.on("connect", () => finish(socket));
      socket.on("error", (error) => {
        if (!attempts.delete(socket)) return;
        if (waiting.length) tryNext();
        else if (!attempts.size) finish(null, error);
      });
      if (waiting.length) timer = setTimeout(tryNext, ATTEMPT_DELAY_MS);
    };
    signal.addEventListener("abort", () => finish(null, signal.reason));
    if (signal.aborted) finish(null, signal.reason);
    else tryNext();
  });
}

// Returns a socket that is ready, with TLS if the target wants it. The signal destroys it.
async function open({ host, port, isSecure }, signal) {
  const name = host.replace(/^\[|\]$/g, ""); // an IPv6 address has brackets
  const tcp = await openTCP(name, Number(port) || (isSecure ? 443 : 80), signal);
  const socket = isSecure ? tls.connect({ socket: tcp, host: name, servername: net.isIP(name) ? undefined : name }) : tcp;
  signal.addEventListener("abort", () => socket.destroy());
  if (signal.aborted) socket.destroy();
  if (isSecure) await new Promise((resolve, reject) => socket.on("secureConnect", resolve).on("error", reject).on("close", reject));
  return socket;
}

function request(socket, { host, port, path }, method, headers) {
  const authority = host + (port && ":" + port);
  return http.request({ createConnection: () => socket, method, path: encodeTarget(path), headers: { Host: authority, ...headers } });
}

const encodeTarget = (path) => path.replace(/[^!-~]+/g, encodeURI);

async function post(target, { headers, body, signal }) {
  const socket = await open(target, signal);
  try {
    const response = await new Promise((resolve, reject) => {
      request(socket, target, "POST", headers).on("response", resolve).on("error", reject).end(body);
    });
    let text = "";
    for await (const piece of response.setEncoding("utf8")) text += piece;
    return { status: response.statusCode, text };
  } finally {
    socket.destroy();
  }
}

// Makes a WebSocket of a socket, and returns the bytes that have followed the response.
function upgrade(socket, target) {
  const key = crypto.randomBytes(16).toString("base64");
  const accept = crypto.createHash("sha1").update(key).update(WEBSOCKET_GUID).digest("base64");
  const headers = {
    Connection: "Upgrade",
    Upgrade: "websocket",
    "Sec-WebSocket-Key": key,
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Extensions": "permessage-deflate; server_no_context_takeover",
  };
  return new Promise((resolve, reject) => {
    request(socket, { ...target, path: (target.path || "/") + target.query }, "GET", headers)
      .on("upgrade", (response, _socket, rest) => {
        if (response.headers["sec-websocket-accept"] === accept) resolve(rest);
        else reject(new Error("the response has a wrong Sec-WebSocket-Accept"));
      })
      .on("response", ({ statusCode, statusMessage }) => reject(new Error(`the WebSocket was refused: ${statusCode} ${statusMessage}`)))
      .on("error", reject)
      .end();
  });
}

function dial(target, on) {
  const opening = new AbortController();
  let socket, framing, rest; // a frame may come in pieces

  const take = (bytes) => {
    if (bytes.length) on.bytes();
    rest = Buffer.concat([rest, bytes]);
    try {
      for (let cut; (cut = framing.cut(rest)); rest = rest.subarray(cut.end)) {
        if (cut.frame !== undefined) on.frame(cut.frame);
      }
      if (rest.length > MAX_FRAME_BYTES) throw new Error("a frame is too long");
    } catch (error) {
      on.close(error);
    }
  };
  const begin = async () => {
    const opened = await open(target, opening.signal);
    rest = target.isWeb ? await upgrade(opened, target) : Buffer.alloc(0);
    framing = target.isWeb ? new WebSocketFraming(opened, target.isText) : target.isText ? lines : lengthPrefixed;
    socket = opened.on("data", take);
    socket.on("error", (error) => on.close(error));
    socket.on("close", () => on.close("the connection was closed"));
    socket.on("end", () => on.close("the connection was closed"));
    on.open();
    take(Buffer.alloc(0));
  };

  // end() only half-closes, and a dead server never closes its half.
  const linger = () => {
    socket.off("data", take).end().unref();
    setTimeout(() => socket.destroy(), LINGER_MS).unref();
  };

  begin().catch((error) => on.close(error || "the connection was closed"));
  return {
    write: (frame) => socket.write(framing.delimit(frame)),
    close: () => (socket ? linger() : opening.abort()),
  };
}

// ---- framings ----
//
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
    if (bytes.readUInt32BE(0) > MAX_FRAME_BYTES) throw new Error("a frame is too long");
    const end = 4 + bytes.readUInt32BE(0);
    return end <= bytes.length ? { frame: bytes.subarray(4, end), end } : null;
  },
};

const [TEXT, BINARY, CLOSE, PING, PONG] = [1, 2, 8, 9, 10];
const [FINAL, COMPRESSED, RESERVED, MASKED] = [0x80, 0x40, 0x30, 0x80];

// The client's side of RFC 6455. Node's own WebSocket shows only whole messages, so a long one on a slow link would look like silence.
class WebSocketFraming {
  constructor(socket, isText) {
    this._socket = socket;
    this._isText = isText;
    this._message = Buffer.alloc(0); // the fragments so far
    this._isCompressed = false;
  }

  delimit(frame, opcode = this._isText ? TEXT : BINARY) {
    const data = Buffer.from(frame);
    const length = data.length < 126 ? [MASKED | data.length] : [MASKED | 126, data.length >> 8, data.length & 255]; // at most 64 KiB
    const mask = crypto.randomBytes(4);
    return Buffer.concat([Buffer.from([FINAL | opcode, ...length]), mask, data.map((byte, i) => byte ^ mask[i % 4])]);
  }

  // The result has no frame after a control message, or a fragment that is not the last.
  cut(bytes) {
    if (bytes.length < 2) return null;
    const [first, short] = bytes;
    const isBadControlFrame = (first & 15) >= CLOSE && (first & (FINAL | COMPRESSED)) !== FINAL; // such as the "H" of an HTTP response
    if (first & RESERVED || short & MASKED || isBadControlFrame) throw new Error("no WebSocket frame of a server");
    const start = { 126: 4, 127: 10 }[short] || 2;
    if (bytes.length < start) return null;
    const length = short < 126 ? short : bytes.subarray(2, start).reduce((sum, byte) => 256 * sum + byte, 0);
    if (this._message.length + length > MAX_FRAME_BYTES) throw new Error("a frame is too long");
    const end = start + length;
    return end <= bytes.length ? { frame: this._take(first, bytes.subarray(start, end)), end } : null;
  }

  _take(first, data) {
    const opcode = first & 15;
    if (opcode === CLOSE) throw new Error("the WebSocket was closed");
    if (opcode === PING) this._socket.write(this.delimit(data, PONG));
    if (opcode > CLOSE) return undefined;

    if (opcode) this._isCompressed = Boolean(first & COMPRESSED);
    this._message = Buffer.concat([this._message, data]);
    if (!(first & FINAL)) return undefined;

    const options = { finishFlush: zlib.constants.Z_SYNC_FLUSH, maxOutputLength: MAX_FRAME_BYTES };
    const message = this._isCompressed ? zlib.inflateRawSync(this._message, options) : this._message;
    this._message = Buffer.alloc(0);
    return this._isText ? message.toString() : message;
  }
}
