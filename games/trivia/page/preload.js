// Loads the next question's picture ahead. It comes encrypted, and its key is the end of the address that the question brings.
// show/preload.go is the other side.

const CHECK_BYTES = 8; // zeros before the picture, by which a key is known to be right

let ahead = null; // {address, controller, bytes}
let objectURL = "";

/** Begins to load what a stage names as "preload". */
export function preloadPicture(address) {
  if (!address || address === ahead?.address) return;
  ahead?.controller.abort();
  const loading = { address, controller: new AbortController() };
  ahead = loading;
  fetch(address, { priority: "low", signal: loading.controller.signal })
    .then(async (answer) => answer.ok && (loading.bytes = new Uint8Array(await answer.arrayBuffer())))
    .catch(() => {}); // the picture is then loaded with its question
}

/** Returns the source for an image: the picture that was loaded ahead if it is this one, and otherwise its address. */
export function findPictureSource(address) {
  const key = address.match(/[0-9a-f]{32}$/)?.[0];
  const plain = key && ahead?.bytes?.length > CHECK_BYTES && decryptChaCha20(key, ahead.bytes);
  ahead?.controller.abort();
  ahead = null;
  if (!plain || plain.subarray(0, CHECK_BYTES).some(Boolean)) return address;

  URL.revokeObjectURL(objectURL);
  objectURL = URL.createObjectURL(new Blob([plain.subarray(CHECK_BYTES)]));
  return objectURL;
}

// RFC 8439, with a nonce of zeros. Browsers offer their own ciphers only over https, which a local network lacks.
function decryptChaCha20(key, bytes) {
  const state = new Int32Array(16);
  new TextEncoder().encodeInto(`expand 32-byte k${key}`, new Uint8Array(state.buffer));
  const block = new Int32Array(16);
  const stream = new Uint8Array(block.buffer);
  const mix = (a, b, d, bits) => {
    block[a] += block[b];
    const word = block[d] ^ block[a];
    block[d] = (word << bits) | (word >>> (32 - bits));
  };
  const runQuarterRound = (a, b, c, d) => {
    mix(a, b, d, 16);
    mix(c, d, b, 12);
    mix(a, b, d, 8);
    mix(c, d, b, 7);
  };

  const plain = bytes.slice();
  for (let offset = 0; offset < plain.length; offset += 64) {
    block.set(state);
    for (let round = 0; round < 10; round++) {
      for (let i = 0; i < 4; i++) runQuarterRound(i, 4 + i, 8 + i, 12 + i);
      for (let i = 0; i < 4; i++) runQuarterRound(i, 4 + ((i + 1) % 4), 8 + ((i + 2) % 4), 12 + ((i + 3) % 4));
    }
    for (let i = 0; i < 16; i++) block[i] += state[i];
    for (let i = 0; i < 64 && offset + i < plain.length; i++) plain[offset + i] ^= stream[i];
    state[12]++;
  }
  return plain;
}
