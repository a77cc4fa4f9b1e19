/** An LRU cache of the nodes that have a running instance of each function version. PURE.
 *
 * Entries may be out of date. A node is removed when it turns out to have no instance, and an entry older than
 * `freshMs` stays in use while it is being refreshed.
 *
 * Invariants: M5 (at most `capacity` versions with `maxNodes` nodes each). */
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Bounded from "../../../os/Bounded.ts"

export const maxNodes = 64
/** A lookup costs more than a call, and a few calls lose little on a route that could be better. */
export const usesPerRefresh = 16

interface Route {
  readonly nodes: Array<Link.NodeRef>
  /** When the entry was last refreshed. */
  at: number
  /** The calls that it has routed since. */
  uses: number
  /** Round-robin cursor. */
  turn: number
}

export interface RouteCache {
  readonly capacity: number
  readonly freshMs: number
  readonly routes: Map<string, Route>
}

export const make = (options: { readonly capacity: number; readonly freshMs: number }): RouteCache => ({
  capacity: options.capacity,
  freshMs: options.freshMs,
  routes: new Map()
})

export const size = (self: RouteCache): number => self.routes.size

/** Replaces a version's nodes. An empty list deletes the entry. */
export const set = (self: RouteCache, version: string, nodes: ReadonlyArray<Link.NodeRef>, now: number): void => {
  if (nodes.length === 0) self.routes.delete(version)
  else Bounded.set(self.routes, version, { nodes: nodes.slice(0, maxNodes), at: now, uses: 0, turn: 0 }, self.capacity)
}

export const nodes = (self: RouteCache, version: string): ReadonlyArray<Link.NodeRef> =>
  self.routes.get(version)?.nodes ?? []

/** Adds a node that has just started the version. */
export const add = (self: RouteCache, version: string, node: Link.NodeRef, now: number): void =>
  set(self, version, [node, ...nodes(self, version).filter(({ id }) => id !== node.id)], now)

/** Removes a node that turned out to have no instance of the version. */
export const forget = (self: RouteCache, version: string, id: string): void => {
  const route = self.routes.get(version)
  if (route === undefined) return
  const at = route.nodes.findIndex((node) => node.id === id)
  if (at !== -1) route.nodes.splice(at, 1)
  if (route.nodes.length === 0) self.routes.delete(version)
}

/** Records that a call was forwarded. Returns whether the entry has been used enough to be worth a refresh. */
export const recordUse = (self: RouteCache, version: string): boolean => {
  const route = self.routes.get(version)
  return route !== undefined && ++route.uses >= usesPerRefresh
}

/** Whether an entry is due for a refresh. Returns true at most once per `freshMs`. */
export const isStale = (self: RouteCache, version: string, now: number): boolean => {
  const route = self.routes.get(version)
  if (route === undefined || now - route.at < self.freshMs) return false
  route.at = now
  return true
}

/** Returns a measure of a node's load, or -1 if it is unavailable. */
export type Load = (node: Link.NodeRef) => number

/** Takes the next two available nodes in round-robin order and picks the less loaded one. Skips the nodes in
 * `tried`. */
export const pick = (
  self: RouteCache,
  version: string,
  choice: { readonly load: Load; readonly tried: ReadonlyArray<string> }
): Link.NodeRef | undefined => {
  const route = self.routes.get(version)
  if (route === undefined) return undefined
  self.routes.delete(version)
  self.routes.set(version, route)
  const { nodes } = route
  let found: Link.NodeRef | undefined
  let foundLoad = 0
  let usable = 0
  for (let step = 0; step < nodes.length && usable < 2; step++) {
    const node = nodes[(route.turn + step) % nodes.length]
    if (node === undefined || choice.tried.includes(node.id)) continue
    const load = choice.load(node)
    if (load < 0) continue
    usable++
    if (found === undefined || load < foundLoad) {
      found = node
      foundLoad = load
    }
  }
  route.turn = (route.turn + 1) % nodes.length
  return found
}
