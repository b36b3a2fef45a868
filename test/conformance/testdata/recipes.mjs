// Runs the recipes of the README, which the test pastes in. The variables are those that the recipes use.
import assert from "node:assert";
import { Client, connect, fetchConfig } from "gamed";

const [token, accountToken] = process.argv.slice(2);
const url = "http://localhost:7300";
const topic = "pond:a";
const handlers = {};
const localStorage = {};
const addEventListener = (_, listener) => listener() ?? null;

// A page resolves relative URLs, and has a backend that serves /token.
const fetchURL = fetch;
globalThis.fetch = async (path, request) => (path === "/token" ? new Response(token) : fetchURL(new URL(path, url + "/pond/"), request));

for (const recipe of [RECIPES]) {
  console.log(recipe);
  const game = connect(url, { guest: true });
  const room = await game.join("pond:b");
  const code = recipe.replace("…", "{ guest: true }").replace(/^\{.*/, "connect(url, { guest: true, ...$& })");
  const body = code.startsWith("const ") ? `${code}; return connect(nodes, { guest: true })` : `return ${code}`;
  const result = await eval(`(async () => { ${body} })()`);
  if (!recipe.startsWith("await ")) assert.notStrictEqual(result, undefined);
  if (result instanceof Client) await result.join(topic).then(() => result.close());
  game.close();
}

const game = connect(url, { token });
const showPoor = () => process.exit(0);
SECOND_BLOCK
assert.fail("showPoor was not called");
