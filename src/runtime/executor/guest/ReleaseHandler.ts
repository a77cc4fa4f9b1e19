/** Sends a deploy's call to a function's `release` export. */
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as ReleaseCall from "../../../contract/protocol/ReleaseCall.ts"
import type * as Control from "../channel/Control.ts"
import * as Bindings from "./Bindings.ts"
import * as Handler from "./Handler.ts"

type Release = (env: object) => unknown

const ownOf = (owner: unknown): Release | undefined => {
  // Some routers are proxies that return a function for any key.
  const found: unknown = Object.hasOwn(Object(owner), "release") ? Object(owner).release : undefined
  return typeof found === "function" ? (env) => found.call(owner, env) : undefined
}

/** A CommonJS module's exports are its default export. */
export const find = (module: unknown): Release | undefined => ownOf(module) ?? ownOf(Object(module).default)

/** Sends all other calls to `handler`. `module` is a promise if it is still loading. */
export const route = (module: unknown, handler: Handler.Handler, about: Control.StartHead): Handler.Handler => {
  const onRelease = Handler.fetchStyle(async () => {
    const release = find(await module)
    if (release === undefined) return new Response(null, { status: 404 })

    await release(Bindings.envOf(about))
    return new Response(null, { status: 204, headers: { [ReleaseCall.header]: "done" } })
  })
  return (call) =>
    HeaderBlock.get(call.head.headers, ReleaseCall.header) === undefined ? handler(call) : onRelease(call)
}
