/** Serves this node's copy to the master, the primary and callers, and runs the primary when this node is named. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Background from "../../library/actor/Background.ts"
import type { Reader } from "./database/Copy.ts"
import type { Handlers } from "./KvRpc.ts"
import { KvError, type Report } from "./KvSchemas.ts"
import { type Parts, Primary } from "./Primary.ts"
import * as Site from "./Site.ts"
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

const refuse = ({ known }: Site.Site): Effect.Effect<never, KvError> =>
  Effect.fail(new KvError({ reason: "stale", message: "its holders are changing", layout: known }))

/** Starts or ends the primary to match the copy's state. */
const assignPrimary = (holder: Holder): void => {
  const { local: { isFenced, layout, state }, site, watch } = holder
  const wanted = !isFenced && layout?.active[0]?.copy === state?.copy ? layout : undefined
  if (wanted?.id === holder.primary?.layout.id) return
  holder.primary?.end()
  if (wanted === undefined) return
  const primary = holder.primary = new Primary(wanted, { ...holder, now: watch.now })
  site.fork(
    Effect.raceFirst(Transfer.run(primary), site.superseded(wanted)).pipe(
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
  const { isLeaving, local, maxBytes, site, watch } = holder
  const silent = watch.contacts.silent(site.now())
  // A partition may just have healed.
  if (local.layout?.active.some(({ copy }) => silent.includes(copy))) yield* watch.pingAll
  const { bytes = 0, conflicts = 0 } = (yield* local.inspect) ?? {}
  return {
    state: local.state,
    known: site.known,
    bytes,
    maxBytes,
    conflicts,
    room: local.room,
    failure: local.obstacle,
    isLeaving: isLeaving(),
    isStalled: holder.primary?.hasEnded === true && holder.primary.layout.id === local.layout?.id,
    exited: watch.contacts.exited(),
    silent: watch.contacts.silent(site.now()),
    wallTime: site.wallTime(),
    storeTime: local.layout && watch.now()
  }
})

const maintain = Effect.fnUntraced(function*({ local, site }: Holder) {
  for (let round = 1;; round++) {
    yield* Effect.sleep(maintenanceIntervalMs)
    // The inspection reports a failure. Without a copy, it only has problems to resolve.
    if (site.hasCopy) yield* Effect.ignore(local.run("maintain"))
    if (site.hasCopy || round % 30 === 0) yield* local.inspect
  }
})

type Routed = "KvRead" | "KvDownload" | "KvWrite" | "KvUpload" | "KvUsage" | "KvOpenScan"

/** Serves callers, or passes their requests on. */
const route = (holder: Holder): Pick<Handlers, Routed> => {
  const { local, site, watch } = holder
  const toHolder = <A>(hops: number, request: Site.Request<A>, options?: Site.CallOptions) => {
    const others = (site.known?.active ?? []).map(({ node }) => node).filter((node) => node !== site.self)
    const alive = others.filter((node) => Site.isAlive(site.view, node))
    const { turn } = holder
    const node = alive[turn % alive.length] ?? others[turn % others.length]
    if (hops <= 0 || node === undefined) return refuse(site)
    return Effect.onError(site.call(node, request, options), () => Effect.sync(() => holder.turn = turn + 1))
  }
  const toPrimary = <A>(
    { hops, term }: { readonly hops: number; readonly term: string },
    serve: (primary: Primary) => Effect.Effect<A, KvError>,
    request: Site.Request<A>,
    options?: Site.CallOptions
  ) => {
    const node = site.known?.id === term ? site.known.active[0]?.node : undefined
    if (node === undefined) return refuse(site)
    if (holder.primary?.layout.id === term) return serve(holder.primary)
    return hops <= 0 ? refuse(site) : site.call(node, request, options)
  }
  const read = <A>(
    { hops, pass }: { readonly hops: number; readonly pass: string },
    serve: (reader: Reader) => Effect.Effect<A, KvError>,
    request: Site.Request<A>
  ) => {
    const term = watch.readable?.id
    return term === undefined ? toHolder(hops, request) : serve({ term, pass, now: watch.now() })
  }
  const openScan = (reader: Reader, namespace: string) => {
    const scan = `${site.view.bootId}.${++holder.scans}`
    return Effect.as(local.run("openScan", { ...reader, namespace, scan }), { node: site.self, scan })
  }
  const bulk = { isBulk: true }
  return {
    KvRead: (payload) =>
      read(payload, (_) => local.run("read", { ..._, reads: payload.reads }), (_) => _.KvRead({ ...payload, hops: 0 })),
    KvUsage: (payload) => read(payload, (_) => local.run("usage", _), (_) => _.KvUsage({ ...payload, hops: 0 })),
    KvOpenScan: (payload) =>
      read(payload, (_) => openScan(_, payload.namespace), (_) => _.KvOpenScan({ ...payload, hops: 0 })),
    KvDownload: (payload) =>
      watch.readable === undefined
        ? toHolder(payload.hops, (_) => _.KvDownload({ ...payload, hops: 0 }), bulk)
        : local.run("getPart", payload),
    KvWrite: (payload) =>
      toPrimary(payload, (_) => _.submit(payload.submission), (_) => _.KvWrite({ ...payload, hops: 0 })),
    KvUpload: (payload) =>
      toPrimary(payload, (_) => _.upload(payload.part), (_) => _.KvUpload({ ...payload, hops: 0 }), bulk)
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
    KvVerify: () => local.run("verify")
  }) satisfies Partial<Handlers>

export const make = Effect.fnUntraced(function*(
  options: Options
): Effect.fn.Return<Omit<Handlers, "KvReview" | "KvProbe">, never, Scope.Scope> {
  const { local, site } = options
  const watch = new Watch(site, local)
  const { contacts } = watch
  const holder: Holder = { ...options, watch, primary: undefined, turn: site.view.bootId % 6, scans: 0 }
  local.onChange = () => assignPrimary(holder)
  // Verifying a large file takes seconds. Calls wait for that only if no other holder could serve them.
  const hasOthers = site.known?.active.some(({ node }) => node !== site.self) === true
  if (hasOthers) site.fork(Effect.andThen(local.inspect, watch.wake.open))
  else yield* local.inspect
  yield* Background.fork("key-value pings", watch.run)
  yield* Background.fork("key-value maintenance", maintain(holder))
  return {
    ...route(holder),
    KvPing: ({ copy }) =>
      Effect.sync(() => {
        contacts.grant(copy, site.now())
        const { state } = local
        return { copy: state?.copy, promised: state?.promised ?? 0, known: site.known, wallTime: site.wallTime() }
      }),
    KvReport: () => report(holder),
    KvPrepare: (payload) =>
      Effect.tap(
        Effect.map(local.run("prepare", payload), local.update),
        () => Effect.sleep(Math.max(0, contacts.leasedUntil(payload.unfenced) - site.now()))
      ),
    KvInstall: (payload) =>
      Effect.suspend(() => {
        contacts.setClock(payload.now - site.now(), site.wallTime() - site.now())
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
