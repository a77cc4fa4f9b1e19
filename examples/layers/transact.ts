// transact.ts: a lease and a counter with a window, on one replicated map each
import { Context, Layer, Option, Schema } from "effect"
import { Roles, SharedMap } from "shoal"

export class Leases extends Context.Service<Leases, SharedMap.SharedMap<string>>()("Leases") {}
export class Hits extends Context.Service<Hits, SharedMap.SharedMap<number>>()("Hits") {}

// Takes or renews a lease. A failed attempt writes nothing, so a dead holder's lease expires.
export const acquire = (key: string, me: string) =>
  Leases.use(({ transact }) =>
    transact(key, (entry) =>
      Option.isSome(entry) && entry.value.value !== me
        ? [false, SharedMap.keep]
        : [true, SharedMap.set(me, { ttl: "10 seconds" })])
  )

// Allows five calls per window. Only the first call sets the lifetime, and the others keep it.
export const allow = (user: string) =>
  Hits.use(({ transact }) =>
    transact(user, (entry) => {
      if (Option.isNone(entry)) return [true, SharedMap.set(1, { ttl: "10 seconds" })]
      const { value: count } = entry.value
      return count < 5 ? [true, SharedMap.set(count + 1)] : [false, SharedMap.keep]
    })
  )

export const maps = Layer.merge(
  SharedMap.layer(Leases, { schema: Schema.String }),
  SharedMap.layer(Hits, { schema: Schema.Int })
).pipe(Layer.provideMerge(Roles.layer))
