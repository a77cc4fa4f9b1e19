/** Loads code and builds services on first use, which keeps them out of a node's startup time and idle memory. */
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"

/** Runs an effect with a value, which is loaded first if necessary. */
export type Use<T> = <A, E, R>(f: (value: T) => Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>

const imports = new Set<Effect.Effect<unknown>>()

/** Declares a dynamic import. Call it at the top level of a module, so that `preload` finds it. Once the module has
 * been imported, using it is synchronous. */
export const fromImport = <M extends object>(load: () => Promise<M>): Use<M> => {
  let loaded: M | undefined
  const get = Effect.suspend(() =>
    loaded === undefined ? Effect.map(Effect.promise(load), (found) => loaded = found) : Effect.succeed(loaded)
  )
  imports.add(get)
  return (f) => Effect.flatMap(get, f)
}

/** Runs every declared import, including those that the imported modules declare. A simulation does this first,
 * because virtual time cannot wait for an import. */
export const preload: Effect.Effect<void> = Effect.gen(function*() {
  for (const get of imports) yield* get
})

export interface Lazy<A> {
  /** Starts the build if necessary, and waits for it. */
  readonly get: Effect.Effect<A>
  readonly start: () => void
  readonly isStarted: () => boolean
}

/** Runs `build` at most once, with the current services and scope. Interrupting a caller does not interrupt it. */
export const make = Effect.fnUntraced(
  function*<A, R>(build: Effect.Effect<A, never, R>): Effect.fn.Return<Lazy<A>, never, R | Scope.Scope> {
    const wanted = yield* Deferred.make<void>()
    const building = yield* Effect.forkScoped(Effect.andThen(Deferred.await(wanted), build))
    const start = (): void => void Deferred.doneUnsafe(wanted, Exit.void)
    return {
      get: Effect.andThen(Effect.sync(start), Fiber.join(building)),
      start,
      isStarted: () => Deferred.isDoneUnsafe(wanted)
    }
  }
)

/** Provides a service whose implementation is built when a method is first called. `forward` lists the methods. */
export const layer = <I, S, A, R>(
  key: Context.Key<I, S>,
  build: Effect.Effect<A, never, R>,
  forward: (use: Use<A>) => NoInfer<S>
): Layer.Layer<I, never, Exclude<R, Scope.Scope>> =>
  Layer.effect(key)(Effect.map(make(build), ({ get }) => forward((f) => Effect.flatMap(get, f))))
