// The React hook of gamed: import { useRoom } from "gamed/react".
import { useEffect, useState } from "react";

// These failures say nothing about the room, for example because the phone is in a tunnel. The hook shows them, and joins again.
const TRANSIENT = ["timeout", "unavailable", "busy", "moved", "rate_limited", "degraded"];
const RETRY_MS = 1000;

/** Joins a topic, and returns {} while it joins, then { state } or { error }. Unmounting stops listening, and does not leave the topic. */
export function useRoom(game, topic, payload) {
  const [result, setResult] = useState({});
  useEffect(() => {
    if (!topic) return undefined;
    let isActive = true;
    let retryTimer;
    const show = (fields) => isActive && setResult({ game, topic, ...fields });
    const lost = (error) => {
      show({ error });
      clearTimeout(retryTimer);
      if (isActive && TRANSIENT.includes(error.code)) retryTimer = setTimeout(join, RETRY_MS);
    };
    const join = () => game.join(topic, handlers, payload).catch(lost);
    const handlers = { state: (state) => show({ state }), sync: ({ state }) => show({ state }), lost };
    const left = (event) => {
      if (event.topic !== topic) return;
      lost(event.error);
      isActive = false;
    };
    game.on("lost", lost).on("_left", left);
    join();
    return () => {
      isActive = false;
      clearTimeout(retryTimer);
      setResult({});
      game.off("lost", lost).off("_left", left).unlisten(topic, handlers);
    };
  }, [game, topic]); // an object literal as payload is new in each render, and must not cause another join

  // After a change of the topic, React renders once before it runs the effect.
  return result.game === game && result.topic === topic ? { state: result.state, error: result.error } : {};
}
