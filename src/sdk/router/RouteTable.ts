/** Finds the route for a method and a path.
 *
 * From left to right, text takes precedence over a parameter, and a parameter over a wildcard. For the same path, a
 * route that names the method takes precedence over one that takes every method. */
import * as FindMyWay from "effect/http/FindMyWay"
import * as RoutePath from "./RoutePath.ts"

export const { methods } = RoutePath

export interface Entry {
  readonly methods?: ReadonlyArray<string> | undefined
  readonly path?: string | undefined
}

export interface Match<A> {
  readonly route: A
  readonly rawParams: Readonly<Record<string, string>>
}

export type RouteTable<A> = (method: string, path: string) => Match<A> | undefined

/** Stands for the methods that are not in `methods`. */
const other = "OTHER"

/** The routes must be valid. Those without a path are left out. */
export const make = <A extends Entry>(routes: ReadonlyArray<A>): RouteTable<A> => {
  const router = FindMyWay.make<readonly [A, RoutePath.RoutePath]>({
    caseSensitive: true,
    ignoreDuplicateSlashes: false,
    maxParamLength: Infinity
  })
  const parsed = routes.flatMap((route) => {
    const path = RoutePath.parse(route.path ?? "")
    return typeof path === "string" ? [] : [[route, path] as const]
  })
  const taken = new Set<string>()
  const claims: ReadonlyArray<(route: A) => ReadonlyArray<string>> = [
    (route) => route.methods ?? [],
    (route) => route.methods?.includes("GET") === true ? ["HEAD"] : [],
    (route) => route.methods === undefined ? [...methods, other] : []
  ]
  for (const form of ["shape", "shorter"] as const) {
    for (
      const [entry, method] of claims.flatMap((of) =>
        parsed.flatMap((one) => of(one[0]).map((each) => [one, each] as const))
      )
    ) {
      const shape = entry[1][form]
      if (shape === undefined || taken.has(`${method} ${shape}`)) continue
      taken.add(`${method} ${shape}`)
      router.on(method, shape, entry)
    }
  }
  return (method, path) => {
    // The router would take a semicolon for the start of the query.
    const found = router.find(methods.some((each) => each === method) ? method : other, path.replaceAll(";", "%3B"))
    if (found === undefined) return undefined
    const [route, pattern] = found.handler
    const rawParams = RoutePath.capture(pattern, path)
    const required = pattern.parameters.slice(0, pattern.shorter === undefined ? undefined : -1)
    return required.every(({ name }) => Object.hasOwn(rawParams, name)) ? { route, rawParams } : undefined
  }
}
