/** Serves this node's copy to the master, the primary and callers, and runs the primary when this node is named. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Background from "../../library/actor/Background.ts"
import type { Reader } from "./database/Copy.ts"
import type { Handlers } from "./KvRpc.ts"
import { KvError, type Report } from "./KvSchemas.ts"
import { type Parts, Primary } from "./Primary.ts"
import * as StoreView from "./StoreView.ts"
import * as Transfer from "./Transfer.ts"
import { Watch } from "./Watch.ts"

export interface Options extends Omit<Parts, "now"> {
  readonly isLeaving: () => boolean
}

interface Holder extends Options {
  readonly watch: Watch
  primary: Primary | undefined
  /** Selects the holder that this node reads from. */
  turn: number
  scans: number
}

const maintenanceIntervalMs = 1000

const refuse = ({ known }: StoreView.StoreView): Effect.Effect<never, KvError> =>
  Effect.fail(new KvError({ reason: "stale", message: "its holders are changing", layout: known }))

/** Starts or ends the primary to match the copy's state. */
const assignPrimary = (holder: Holder): void => {
  const { local: { isFenced, layout, state }, store, watch } = holder
  const wanted = !isFenced && layout?.active[0]?.copy === state?.copy ? layout : undefined
  if (wanted?.id === holder.primary?.layout.id) return
  holder.primary?.end()
  if (wanted === undefined) return
  const primary = holder.primary = new Primary(wanted, { ...holder, now: watch.now })
  store.fork(
    Effect.raceFirst(Transfer.run(primary), store.superseded(wanted)).pipe(
      Effect.catch(({ message: cause, reason }) =>
        Effect.annotateLogs((reason === "stale" ? Effect.logDebug : Effect.logInfo)("a key-value term ended"), {
          cause
        })
      ),
      Effect.tapDefect((defect) => Effect.logError("a background task failed", defect)),
      Effect.ensuring(watch.wake.open)
    )
  )
}

const report = Effect.fnUntraced(function*(holder: Holder): Effect.fn.Return<Report> {
  const { isLeaving, local, maxBytes, store, watch } = holder
  const silent = watch.contacts.silent(store.now())
  // A partition may just have healed.
  if (local.layout?.active.some(({ copy }) => silent.includes(copy))) yield* watch.pingAll
  const { bytes = 0, conflicts = 0 } = (yield* local.inspect) ?? {}
  return {
    state: local.state,
    known: store.known,
    bytes,
    maxBytes,
    conflicts,
    room: local.room,
    failure: local.obstacle,
    isLeaving: isLeaving(),
    isStalled: holder.primary?.hasEnded === true && holder.primary.layout.id === local.layout?.id,
    exited: watch.contacts.exited(),
    silent: watch.contacts.silent(store.now()),
    wallTime: store.wallTime(),
    storeTime: local.layout && watch.now()
  }
})

const maintain = Effect.fnUntraced(function*({ local, store }: Holder) {
  for (let round = 1;; round++) {
    yield* Effect.sleep(maintenanceIntervalMs)
    // The inspection reports a failure. Without a copy, it only has problems to resolve.
    if (store.hasCopy) yield* Effect.ignore(local.run("maintain"))
    if (store.hasCopy || round % 30 === 0) yield* local.inspect
  }
})

type Routed = "KvRead" | "KvDownload" | "KvWrite" | "KvUpload" | "KvUsage" | "KvOpenScan"

/** How this node serves a request, and how it passes one on. */
interface Ways<Server, A> {
  readonly serve: (server: Server) => Effect.Effect<A, KvError>
  readonly forward: StoreView.Request<A>
}

/** Serves callers, or passes their requests on. */
const route = (holder: Holder): Pick<Handlers, Routed> => {
  const { local, store, watch } = holder
  const toHolder = <A>(hops: number, request: StoreView.Request<A>, options?: StoreView.CallOptions) => {
    const others = (store.known?.active ?? []).map(({ node }) => node).filter((node) => node !== store.self)
    const alive = others.filter((node) => StoreView.isAlive(store.view, node))
    const { turn } = holder
    const node = alive[turn % alive.length] ?? others[turn % others.length]
    if (hops <= 0 || node === undefined) return refuse(store)
    return Effect.onError(store.call(node, request, options), () => Effect.sync(() => holder.turn = turn + 1))
  }
  const toPrimary = <A>(
    { hops, term }: { readonly hops: number; readonly term: string },
    { forward, serve }: Ways<Primary, A>,
    options?: StoreView.CallOptions
  ) => {
    const node = store.known?.id === term ? store.known.active[0]?.node : undefined
    if (node === undefined) return refuse(store)
    if (holder.primary?.layout.id === term) return serve(holder.primary)
    return hops <= 0 ? refuse(store) : store.call(node, forward, options)
  }
  const read = <A>(
    { hops, pass }: { readonly hops: number; readonly pass: string },
    { forward, serve }: Ways<Reader, A>
  ) => {
    const term = watch.readable?.id
    return term === undefined ? toHolder(hops, forward) : serve({ term, pass, now: watch.now() })
  }
  const openScan = (reader: Reader, namespace: string) => {
    const scan = `${store.view.bootId}.${++holder.scans}`
    return Effect.as(local.run("openScan", { ...reader, namespace, scan }), { node: store.self, scan })
  }
  const bulk = { isBulk: true }
  return {
    KvRead: (payload) =>
      read(payload, {
        serve: (reader) => local.run("read", { ...reader, reads: payload.reads }),
        forward: (peer) => peer.KvRead({ ...payload, hops: 0 })
      }),
    KvUsage: (payload) =>
      read(payload, {
        serve: (reader) => local.run("usage", reader),
        forward: (peer) => peer.KvUsage({ ...payload, hops: 0 })
      }),
    KvOpenScan: (payload) =>
      read(payload, {
        serve: (reader) => openScan(reader, payload.namespace),
        forward: (peer) => peer.KvOpenScan({ ...payload, hops: 0 })
      }),
    KvDownload: (payload) =>
      watch.readable === undefined
        ? toHolder(payload.hops, (peer) => peer.KvDownload({ ...payload, hops: 0 }), bulk)
        : local.run("getPart", payload),
    KvWrite: (payload) =>
      toPrimary(payload, {
        serve: (primary) => primary.submit(payload.submission),
        forward: (peer) => peer.KvWrite({ ...payload, hops: 0 })
      }),
    KvUpload: (payload) =>
      toPrimary(payload, {
        serve: (primary) => primary.upload(payload.part),
        forward: (peer) => peer.KvUpload({ ...payload, hops: 0 })
      }, bulk)
  }
}

/** The requests that concern only the file. */
const passThrough = (local: Options["local"]) =>
  ({
    KvScan: (payload) => local.run("scan", payload),
    KvCloseScan: (payload) => local.run("closeScan", payload),
    KvLastBatch: () => local.run("lastBatch"),
    KvCatchUp: (payload) => local.run("catchUp", payload),
    KvPutPart: (payload) => local.run("putPart", payload),
    KvGetPart: (payload) => local.run("getPart", payload),
    KvRange: (payload) => local.run("range", payload),
    KvCompare: (payload) => local.run("compare", payload),
    KvFill: (payload) => local.run("fill", payload),
    KvSettle: (payload) => local.run("settle", payload),
    KvMissing: () => local.run("missing"),
    KvState: () => local.run("state"),
    KvVerify: () => local.run("verify"),
    KvLandmarks: () => local.run("landmarks"),
    KvReadLog: (payload) => local.run("readLog", payload),
    KvLookUp: (payload) => local.run("lookUp", payload),
    KvPatch: (payload) => local.run("patch", payload),
    KvDeferredChecksum: () => local.run("deferredChecksum"),
    KvChecksumWithout: (payload) => local.run("checksumWithout", payload)
  }) satisfies Partial<Handlers>

export const make = Effect.fnUntraced(function*(
  options: Options
): Effect.fn.Return<Omit<Handlers, "KvReview" | "KvProbe">, never, Scope.Scope> {
  const { local, store } = options
  const watch = new Watch(store, local)
  const { contacts } = watch
  const holder: Holder = { ...options, watch, primary: undefined, turn: store.view.bootId % 6, scans: 0 }
  local.onChange = () => assignPrimary(holder)
  // Verifying a large file takes seconds. Calls wait for that only if no other holder could serve them.
  const hasOthers = store.known?.active.some(({ node }) => node !== store.self) === true
  if (hasOthers) store.fork(Effect.andThen(local.inspect, watch.wake.open))
  else yield* local.inspect
  yield* Background.fork("key-value pings", watch.run)
  yield* Background.fork("key-value maintenance", maintain(holder))
  return {
    ...route(holder),
    KvPing: ({ copy }) =>
      Effect.sync(() => {
        contacts.grant(copy, store.now())
        const { state } = local
        return {
          copy: state?.copy,
          promised: state?.promised ?? 0,
          known: store.known,
          wallTime: store.wallTime(),
          hasChangeLog: true
        }
      }),
    KvReport: () => report(holder),
    KvPrepare: (payload) =>
      Effect.tap(
        Effect.map(local.run("prepare", payload), local.update),
        () => Effect.sleep(Math.max(0, contacts.leasedUntil(payload.unfenced) - store.now()))
      ),
    KvInstall: (payload) =>
      Effect.suspend(() => {
        contacts.setClock(payload.now - store.now(), store.wallTime() - store.now())
        contacts.admit(payload.layout)
        return Effect.andThen(Effect.map(local.run("install", payload), local.update), Effect.asVoid(watch.wake.open))
      }),
    KvComplete: (payload) => Effect.asVoid(Effect.map(local.run("complete", payload), local.update)),
    KvDiscard: (payload) => Effect.map(local.run("discard", payload), () => local.update(undefined)),
    KvApply: (payload) => Effect.map(local.run("apply", payload), () => local.room),
    KvSalvage: (payload) =>
      Effect.flatMap(
        local.run("salvage", payload),
        (counts) =>
          counts === undefined
            ? Effect.void
            : Effect.annotateLogs(Effect.logWarning("rescued the intact rows of a damaged key-value file"), counts)
      ),
    ...passThrough(local)
  }
})
