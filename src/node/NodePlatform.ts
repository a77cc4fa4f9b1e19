/** Gives a host app the store and the job queue of its node, through the services that a function uses. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Manifest from "../contract/Manifest.ts"
import * as KvLink from "../contract/protocol/KvLink.ts"
import * as KvNames from "../contract/protocol/KvNames.ts"
import * as Target from "../contract/protocol/Target.ts"
import type { ClusterManager } from "../library/cluster/ClusterManager.ts"
import * as FeatureLevel from "../library/cluster/state/FeatureLevel.ts"
import { Catalog } from "../platform/catalog/Catalog.ts"
import * as CatalogState from "../platform/catalog/CatalogState.ts"
import * as FeatureCheck from "../platform/catalog/FeatureCheck.ts"
import { Kv } from "../platform/kv/Kv.ts"
import { LocalGateway } from "../platform/placement/LocalGateway.ts"
import { DefaultServer } from "../sdk/DefaultServer.ts"
import { Host, Platform } from "../sdk/effect/Platform.ts"
import * as Enqueue from "../sdk/Enqueue.ts"
import * as Binding from "../sdk/kv/Binding.ts"
import type { Run } from "../sdk/kv/Client.ts"
import * as Commits from "../sdk/kv/Commits.ts"
import * as NodeBinding from "../sdk/kv/NodeBinding.ts"
import * as Operations from "../sdk/kv/Operations.ts"
import type * as Watch from "../sdk/kv/Watch.ts"
import * as SqlBinding from "../sdk/sql/Binding.ts"
import type { Database } from "../sdk/sql/Database.ts"
import * as OwnDatabase from "../sdk/sql/OwnDatabase.ts"

type Lookup = Effect.Effect<string, Operations.Failure>

const findBinding = (catalog: Catalog["Service"], name: string, binding: string, isDatabase = false): Lookup =>
  Effect.matchEffect(catalog.resolve(name, undefined), {
    onFailure: () => Effect.fail(Operations.failure("unbound", `the function ${name} is not deployed`)),
    onSuccess: (manifest) => {
      const namespaces = KvNames.byBinding(manifest)
      const found = namespaces.get(binding)
      return found !== undefined && KvNames.isDatabase(found) === isDatabase
        ? Effect.succeed(found)
        : Effect.fail(Operations.toFailure(Operations.unbound(namespaces.keys())))
    }
  })

/** Code that is shared with a function names a binding, which is also a valid name for another, empty namespace. */
const warnOfBinding = Effect.fnUntraced(function*(catalog: Catalog["Service"], namespace: string) {
  const owner = (yield* catalog.list).find((record) => {
    const manifest = CatalogState.manifestOf(record, CatalogState.current(record, Manifest.live)?.version ?? "")
    return (manifest?.options?.kv?.[namespace] ?? namespace) !== namespace
  })
  if (owner === undefined) return
  yield* Effect.annotateLogs(
    Effect.logWarning(
      "opened a namespace that is named like a function's binding; for that, provide Functions.layerAs"
    ),
    { namespace, function: owner.name }
  )
})

const findNamespace = (catalog: Catalog["Service"], name: string): Lookup =>
  KvNames.isNamespace(name)
    ? Effect.runSync(Effect.cached(Effect.as(warnOfBinding(catalog, name), name)))
    : Effect.fail(Operations.failure("invalid", `a namespace is FUNCTION/BINDING, or has ${KvNames.sharedRule}`))

const fetchWith = (token: string | undefined): typeof fetch => (url, init) => {
  const headers = new Headers(init?.headers)
  if (token !== undefined) headers.set(Target.tokenHeader, token)
  return Enqueue.own.fetch(url, { ...init, headers })
}

const make = Effect.fnUntraced(function*(token: string | undefined) {
  const catalog = yield* Catalog
  const store = yield* Kv
  const gateway = yield* LocalGateway
  const checkSql = Effect.provideContext(
    FeatureCheck.ensure(FeatureLevel.v10, "SQL"),
    yield* Effect.context<Catalog | ClusterManager>()
  )
  const server = yield* DefaultServer
  const runPromise = Effect.runPromiseWith(yield* Effect.context())
  const clock = yield* Clock.Clock
  const now = (): number => clock.currentTimeMillisUnsafe()
  const fork = Effect.runForkWith(yield* Effect.context())
  const stopped = yield* Deferred.make<KvLink.Ended>()
  yield* Effect.addFinalizer(() => Deferred.succeed(stopped, KvLink.ended))

  const runIn = (lookup: Lookup): Run => async (head, value) => {
    if (Deferred.isDoneUnsafe(stopped)) return Operations.failure("unavailable", "the node has stopped")
    const operation = Commits.assemble(
      head._tag === "Get" ? { ...head, maxBytes: KvLink.maxValueBytes } : head,
      value,
      now
    )
    if (operation._tag === "Failure") return operation

    const result = await runPromise(lookup.pipe(
      Effect.flatMap((namespace) => store.run({ ...operation, namespace })),
      Effect.catch(Effect.succeed)
    ))
    // A binding gives the value's whole buffer to its caller.
    return result._tag === "Found" ? { ...result, value: new Uint8Array(result.value) } : result
  }

  const awaitIn = (lookup: Lookup): Watch.Source["awaitChange"] => (request, done) => {
    const changed = Effect.flatMap(
      lookup,
      (namespace) =>
        Effect.callback<Watch.Result>((resume) =>
          Effect.sync(
            store.awaitChange({ _tag: "Await", namespace, ...request }, (result) => resume(Effect.succeed(result)))
          )
        )
    )
    const result = Effect.raceFirst(Deferred.await(stopped), Effect.catch(changed, Effect.succeed))
    const fiber = fork(Effect.map(Effect.andThen(Effect.yieldNow, result), done))
    return () => fiber.interruptUnsafe()
  }

  // An app may provide `layerAs` for each request, and its updates must still wait for each other.
  const open = Binding.share((id) => {
    const [name, binding]: [string | null, string] = JSON.parse(id)
    const lookup = name === null ? findNamespace(catalog, binding) : findBinding(catalog, name, binding)
    return NodeBinding.make(binding, { run: runIn(lookup), awaitChange: awaitIn(lookup) })
  })
  const openDatabase = (name: string | undefined, binding: string): Database =>
    SqlBinding.make(async (body) => {
      const lookup = name === undefined ? Effect.succeed(binding) : findBinding(catalog, name, binding, true)
      const namespace = await runPromise(Effect.orElseSucceed(lookup, () => ""))
      if (!KvNames.isStore(namespace) || !KvNames.isDatabase(namespace)) return OwnDatabase.unbound(binding)

      await runPromise(checkSql)
      return SqlBinding.valueOf(await runPromise(gateway.sql({ namespace, kind: "query", body })))
    })
  const queue = Enqueue.connect({ fetch: fetchWith(token), server: () => server })
  const platformOf = (name?: string) =>
    Platform.of({
      name,
      server,
      ...queue,
      kv: (binding) => open(JSON.stringify([name, binding])),
      sql: (binding) => openDatabase(name, binding)
    })
  return Context.make(Platform, platformOf()).pipe(Context.add(Host, { platformOf }))
})

/** `token` is the node's local token, with which the host app may act as any function. */
export const layer = (
  token: string | undefined
): Layer.Layer<Host | Platform, never, Catalog | ClusterManager | Kv | LocalGateway> => Layer.effectContext(make(token))
