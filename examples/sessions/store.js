// A store for express-session. A session that has been destroyed stays so, even if a slower request saves it again.
import session from "express-session"
import { callbackify } from "node:util"

const lifetimeOf = ({ cookie }) => ({ expirationTtl: Math.max(1, (cookie.maxAge ?? 86_400_000) / 1000) })
const destroyed = "null"

export const makeStore = (kv) =>
  Object.assign(new session.Store(), {
    get: callbackify((id) => kv.get(id, "json")),
    set: callbackify((id, data) =>
      kv.update(id, (old) => old === destroyed ? old : JSON.stringify(data), lifetimeOf(data))
    ),
    touch: callbackify((id, data) => kv.touch(id, lifetimeOf(data))),
    // The marker outlasts any request that is still running.
    destroy: (id, done = (error) => error && console.error(error)) =>
      callbackify(kv.put)(id, destroyed, { expirationTtl: 3600 }, done)
  })
