/** Type tests, checked by `tsc`: a handler compiles only if it matches its endpoint in `AdminApi`. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as AdminError from "../../../src/platform/api/AdminError.ts"
import * as AdminResponse from "../../../src/platform/api/AdminResponse.ts"
import type { Handlers } from "../../../src/platform/api/AdminRouter.ts"

const event = { name: "deploy", origin: "a", payload: null }
const lines = <A extends Record<string, string | null>>(line: A) =>
  Effect.succeed(AdminResponse.lines(Stream.make([line]), { keepAlive: false }))
const domain = { domain: "a.test", function: "a", createdAt: "", conflicts: [] }
const page = { items: [domain], next: undefined }

const accepts = (..._: ReadonlyArray<Handlers>) => {}

accepts({
  "cluster.forget": ({ payload }) => Effect.succeed({ name: payload.name, forgotten: true }),
  "functions.sendFile": ({ params, payload }) => Effect.succeed({ digest: params.digest + payload.byteLength }),
  "functions.run": () => Effect.succeed({ exitCode: 0, message: "" }),
  "gossip.events": ({ query }) => lines({ ...event, name: query.get("name") ?? "" }),
  "gossip.tags": () => Effect.succeed(AdminResponse.json({ tags: {} }, { "cache-control": "no-store" })),
  "domains.list": () => AdminResponse.page(page, (item) => item),
  "release.status": AdminError.of("not-found", "", { component: "admin" })
})

// @ts-expect-error: the route does not exist
accepts({ "cluster.forgive": () => Effect.never })

// @ts-expect-error: the payload has no such field
accepts({ "cluster.forget": ({ payload }) => Effect.die(payload.member) })

// @ts-expect-error: the field has another type
accepts({ "cluster.forget": ({ payload }) => Effect.die(payload.name satisfies number) })

// @ts-expect-error: the endpoint has no payload
accepts({ "cluster.leave": ({ payload }) => Effect.die(payload satisfies object) })

// @ts-expect-error: the path has no such parameter
accepts({ "functions.sendFile": ({ params }) => Effect.die(params.name) })

// @ts-expect-error: the query has no such parameter
accepts({ "gossip.events": ({ query }) => Effect.die(query.get("origin")) })

// @ts-expect-error: the endpoint has no query
accepts({ "gossip.tags": ({ query }) => Effect.die(query.get("name")) })

// @ts-expect-error: the response lacks a field
accepts({ "cluster.forget": () => Effect.succeed({ name: "a" }) })

// @ts-expect-error: a field of the response has another type
accepts({ "cluster.forget": () => Effect.succeed({ name: "a", forgotten: "yes" }) })

// @ts-expect-error: the result that follows the progress stream lacks a field
accepts({ "functions.run": () => Effect.succeed({ exitCode: 0 }) })

// @ts-expect-error: headers do not exempt a response from its type
accepts({ "gossip.tags": () => Effect.succeed(AdminResponse.json({ labels: {} }, {})) })

// @ts-expect-error: the items of the page lack a field
accepts({ "domains.list": () => AdminResponse.page(page, ({ domain }) => ({ domain })) })

// @ts-expect-error: the lines lack a field
accepts({ "gossip.events": () => lines({ name: "deploy" }) })

// @ts-expect-error: a stream must be encoded
accepts({ "gossip.events": () => Effect.succeed(Stream.make(event)) })

// @ts-expect-error: the endpoint responds with JSON
accepts({ "gossip.tags": () => Effect.succeed(AdminResponse.bytes("application/json", Stream.empty)) })

// @ts-expect-error: the error has no response
accepts({ "gossip.tags": () => Effect.fail({ _tag: "Unmapped" } as const) })

// @ts-expect-error: the reason is not in the table
AdminError.of("no-such-reason", "")

// @ts-expect-error: the table does not list the component for this reason
AdminError.of("no-job", "", { component: "cluster" })
