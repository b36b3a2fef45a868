// Sends values that JSON lacks to the game echo at the address in the first argument.
import assert from "node:assert/strict";
import { connect } from "../../../sdk/js/gamed-node.js";

for (const msgpack of [false, true]) {
  const game = connect(process.argv[2], { name: "ann-" + msgpack, msgpack });
  const exact = [2n ** 53n + 1n, -(2n ** 63n), 2n ** 64n - 1n, 2 ** 53, 1e20, 0.1234567890123456, 'a \\" 12345678901234567890'];
  assert.deepEqual(await game.call("echo:", "values", exact), exact);
  assert.deepEqual(await game.call("echo:", "bytes", Buffer.of(1, 2, 200)), msgpack ? Uint8Array.of(1, 2, 200) : "AQLI");
  for (const length of [0, 1, 2, 256]) {
    const bytes = Uint8Array.from({ length }, (_, i) => 255 - i);
    assert.deepEqual(await game.call("echo:", "bytes", [bytes]), [msgpack ? bytes : Buffer.from(bytes).toString("base64")]);
  }
  await game.call("echo:", "text", "aä€😀".repeat(6500));
  await assert.rejects(game.call("echo:", "text", "aä€😀".repeat(6600)), { code: "frame_too_large" });
  await assert.rejects(game.call("echo:", "large", 2n ** 64n), { code: "invalid" });
  await assert.rejects(game.call("bank:", "deposit", { amount: 2 ** 60 }), /want a whole number/);
  game.close();
}
