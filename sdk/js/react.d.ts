import type { Client, GamedError, Payload } from "./gamed.js";

/** Joins a topic, unless it is empty. Returns {} while it joins, then { state } or { error }. A change of `payload` alone has no effect.
 * After an error such as "timeout", it joins again by itself, and the state replaces the error.
 * Unmounting stops listening, but the player keeps the seat until {@link Client.leave}. After that, `error.code` is "left". */
export function useRoom<State = Payload>(
  game: Pick<Client, "unlisten">,
  topic: string | null | undefined,
  payload?: Payload
): { state?: State; error?: GamedError };
