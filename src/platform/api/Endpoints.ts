/** The request and response types of each admin endpoint, derived from `AdminApi`. Importing them loads no code. */
import type * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import type { Api } from "./AdminApi.ts"
import type * as TaskSchemas from "./TaskSchemas.ts"

type Groups = typeof Api.groups

interface Declared {
  readonly method: string
  readonly path: string
  readonly "~Params": { readonly Type: unknown }
  readonly "~Query": { readonly Type: unknown }
  readonly "~Payload": { readonly Type: unknown }
  readonly "~Success": { readonly Type: unknown }
}

/** An endpoint's group and name, such as `cluster.forget`. */
export type Id = { [G in keyof Groups]: `${G}.${keyof Groups[G]["endpoints"] & string}` }[keyof Groups]

type ById = {
  [I in Id]: I extends `${infer G extends keyof Groups}.${infer E}`
    ? Extract<Groups[G]["endpoints"][E & keyof Groups[G]["endpoints"]], Declared>
    : never
}

type Ids = { [I in Id as `${ById[I]["method"]} ${ById[I]["path"]}`]: I }

/** An endpoint's method and path, such as `POST /system/forget`. */
export type Route = keyof Ids

/** The types below accept either name of an endpoint. */
export type Key = Id | Route

type IdOf<K extends Key> = K extends Route ? Ids[K] : K & Id

/** The path parameters. Like `Query` and `Payload`, this is `never` if the endpoint declares none. */
export type Params<K extends Key> = ById[IdOf<K>]["~Params"]["Type"]

export type Query<K extends Key> = ById[IdOf<K>]["~Query"]["Type"]

/** The decoded request body. It is a `Uint8Array` if the endpoint accepts raw bytes. */
export type Payload<K extends Key> = ById[IdOf<K>]["~Payload"]["Type"]

/** The request body as a client writes it, with plain strings in place of branded ones and of base64 bytes. */
export type EncodedPayload<K extends Key> = Encoded<ById[IdOf<K>]["~Payload"]>

type Encoded<S> = S extends Schema.toCodecJson<infer Inner> ? Inner["Encoded"] : never

/** The response body: a JSON value, the items of a page, raw bytes, or a `Stream` of lines or bytes. */
export type Response<K extends Key> = Body<ById[IdOf<K>]["~Success"]["Type"]>

type Body<A> = A extends { readonly body: infer Items; readonly headers: object } ? Items : A

/** One line of a response in newline-delimited JSON. */
export type Line<K extends Key> = Response<K> extends Stream.Stream<infer A, unknown> ? A : never

/** The `result` bodies of the endpoints that always stream their progress, which OpenAPI describes as any JSON. */
interface Results {
  readonly "functions.run": typeof TaskSchemas.Ran.Type
  readonly "functions.restart": typeof TaskSchemas.Restarted.Type
}

/** The final outcome of a request: the body of the `result` line after a progress stream, or else the `Response`. */
export type Result<K extends Key> = IdOf<K> extends keyof Results ? Results[IdOf<K>] : Response<K>
