/** Builds admin requests for the CLI and the dashboard. The compiler checks each one against `AdminApi`, which is not
 * loaded. */
import type * as Endpoints from "./Endpoints.ts"

export type Route = Endpoints.Route

/** Lets optional fields be undefined, in which case they are not sent. */
type Loose<A> = A extends Uint8Array ? A : { [K in keyof A]: {} extends Pick<A, K> ? A[K] | undefined : A[K] }

export type Query<R extends Route> = Loose<Endpoints.Query<R>>
export type Payload<R extends Route> = Loose<Endpoints.EncodedPayload<R>>

type Field<Name extends string, A> = [A] extends [never] ? { readonly [K in Name]?: never }
  : { readonly [K in Name]: A }

/** The path parameters, query and payload that a route declares. */
export type Input<R extends Route> =
  & Field<"params", Endpoints.Params<R>>
  & Field<"payload", Payload<R>>
  & { readonly query?: Query<R> }

export interface AdminRequest<R extends Route> {
  readonly route: R
  readonly method: "GET" | "POST" | "PUT" | "DELETE"
  /** The absolute path, including the query string. */
  readonly path: string
  readonly body?: string | Uint8Array
  readonly contentType?: string
}

type Fields = Record<string, string | number | boolean | ReadonlyArray<string> | undefined>

export const make = <R extends Route>(route: R, input: Input<R>): AdminRequest<R> => {
  const { params = {}, payload, query = {} } = input as { params?: Fields; payload?: unknown; query?: Fields }
  const [method, pattern] = route.split(" ") as [AdminRequest<R>["method"], string]
  const search = new URLSearchParams(
    Object.entries(query).flatMap(([name, value]) => [value ?? []].flat().map((each) => [name, String(each)]))
  )
  const path = pattern.replace(/:(\w+)/g, (_, name: string) => encodeURIComponent(String(params[name])))
  const request = { route, method, path: search.size === 0 ? path : `${path}?${search.toString()}` }
  if (payload === undefined) return request
  return payload instanceof Uint8Array
    ? { ...request, body: payload }
    : { ...request, body: JSON.stringify(payload), contentType: "application/json" }
}
