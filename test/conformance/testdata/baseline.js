// A web worker that runs the driver on the platform baseline. It removes every global that the library's README does not list, and the
// methods that are newer than ES2020. A WebSocket carries commands and reports between the worker and the test.
const ES2020 = `globalThis Infinity NaN undefined isFinite isNaN parseFloat parseInt decodeURI decodeURIComponent encodeURI
  encodeURIComponent Array ArrayBuffer BigInt BigInt64Array BigUint64Array Boolean DataView Date Error EvalError Float32Array Float64Array
  Function Int8Array Int16Array Int32Array JSON Map Math Number Object Promise Proxy RangeError ReferenceError Reflect RegExp Set String
  Symbol SyntaxError TypeError Uint8Array Uint8ClampedArray Uint16Array Uint32Array URIError WeakMap WeakSet`;

const NEWER_METHODS = [
  [AbortSignal.prototype, "reason throwIfAborted"],
  [Array, "fromAsync"],
  [Array.prototype, "at findLast findLastIndex toReversed toSorted toSpliced with"],
  [Iterator.prototype, "drop every filter find flatMap forEach map reduce some take toArray"],
  [JSON, "isRawJSON rawJSON"],
  [Map, "groupBy"],
  [Map.prototype, "getOrInsert getOrInsertComputed"],
  [Object, "groupBy hasOwn"],
  [Promise, "any try withResolvers"],
  [Set.prototype, "difference intersection isDisjointFrom isSubsetOf isSupersetOf symmetricDifference union"],
  [String.prototype, "at isWellFormed replaceAll toWellFormed"],
  [Uint8Array, "fromBase64 fromHex"],
  [Uint8Array.prototype, "setFromBase64 setFromHex toBase64 toHex"],
  [Object.getPrototypeOf(Uint8Array.prototype), "at findLast findLastIndex toReversed toSorted with"],
];

const { host } = location;
const readme = await (await fetch("/README.md")).text();
const listed = readme.split("## Platform baseline")[1].match(/^- .*/gm).join().match(/(?<=`)\w+(?=`)/g);
const allowed = new Set([...ES2020.split(/\s+/), ...listed]);

for (const [owner, names] of NEWER_METHODS) {
  for (const name of names.split(" ")) delete owner[name];
}
for (const scope of [globalThis, DedicatedWorkerGlobalScope.prototype, WorkerGlobalScope.prototype]) {
  for (const name of Object.getOwnPropertyNames(scope)) {
    if (!allowed.has(name)) Reflect.deleteProperty(scope, name);
  }
}

const { connect } = await import("/gamed.js");
const { driver } = await import("/driver.js");
const control = new WebSocket(`ws://${host}/control`);
const command = driver(connect, (what) => control.send(JSON.stringify(what)));
control.onmessage = (message) => command(JSON.parse(message.data));
