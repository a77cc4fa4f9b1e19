// A store for express-session. A session that has been destroyed stays so, even if a slower request saves it again.
import session from "express-session"
import { callbackify } from "node:util"

const day = 86_400
const destroyed = "null"
const skip = Symbol("skip")

// A cookie whose `expires` is null or false lasts until the browser closes. Its session lasts a day from its last use.
const lifetimeOf = ({ cookie }) => {
  const seconds = cookie?.expires ? (new Date(cookie.expires) - Date.now()) / 1000 : day
  return { expirationTtl: Math.min(Math.max(seconds, 0.001), 36_500 * day) }
}

export const makeStore = (kv) => {
  // Throwing aborts the update, so that the marker of a destroyed session also keeps its lifetime.
  const save = (id, data, merge) =>
    kv.update(id, (old) => {
      if (old === destroyed) throw skip
      return merge(old)
    }, lifetimeOf(data)).catch((error) => {
      if (error !== skip) throw error
    })

  return Object.assign(new session.Store(), {
    // A node that is cut off fails the request, instead of accepting a session that has been destroyed elsewhere.
    get: callbackify((id) => kv.get(id, "json")),
    set: callbackify((id, data) => save(id, data, () => JSON.stringify(data))),
    // express-session also calls this instead of `set` if only the cookie has changed.
    touch: callbackify((id, data) =>
      save(id, data, (old) => old && JSON.stringify({ ...JSON.parse(old), cookie: data.cookie }))
    ),
    // The marker outlasts any request that is still running.
    destroy: (id, done = (error) => error && console.error(error)) =>
      callbackify(kv.put)(id, destroyed, { expirationTtl: 3600 }, done)
  })
}
