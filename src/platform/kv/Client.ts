/** Runs this node's operations: batches them, and retries while the holders change. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as KvLink from "../functions/protocol/KvLink.ts"
import * as Batcher from "../jobs/store/Batcher.ts"
import type { Handlers } from "./KvRpc.ts"
import * as S from "./KvSchemas.ts"
import type { Layout } from "./Layout.ts"
import * as Paths from "./Paths.ts"
import * as Primary from "./Primary.ts"
import * as Site from "./Site.ts"

/** Calls `done` exactly once. */
export type Client = (operation: KvLink.Operation, done: (result: Outcome) => void) => void

export type Outcome = KvLink.Result | KvLink.Oversized

type Send = <A>(
  kind: "read" | "write",
  request: (term: string) => Site.Request<A>,
  since?: number
) => Effect.Effect<A, KvLink.Failure>

type Queue<A> = Batcher.Batcher<{ readonly operation: A; readonly since: number }, S.Result, KvLink.Failure>

const deadlineMs = 15_000
/** A call that takes this long asks the master whether the holders have changed. */
const slowMs = 1000
const writeTimeoutMs = 7000
/** How long an obstacle must last before calls stop waiting for it, as when nodes start one after the other. */
const obstacleMs = 5000
const maxBackoffMs = 250
/** How often a large value is transferred again, after a change of term or a concurrent write. */
const maxTransfers = 8

const unavailable = (cause: string): KvLink.Failure =>
  KvLink.failure("unavailable", `the key-value store is unavailable: ${cause}`)

/** Fails once an attempt has taken too long, or its term has ended. */
const abandon = (site: Site.Site, layout: Layout, timeoutMs: number): Effect.Effect<never, S.KvError> =>
  Effect.flatMap(Effect.sleep(slowMs), () =>
    Effect.raceAll([
      Effect.forever(Effect.andThen(Effect.sync(site.nudge), Effect.sleep(slowMs))),
      site.superseded(layout),
      Effect.sleep(Math.max(0, timeoutMs - slowMs))
    ]).pipe(Effect.flatMap(() => new S.KvError({ reason: "unreachable", message: "a holder is not responding" }))))

/** Another node may reach a holder that this one cannot, or has not heard of. */
const relayOf = ({ self, view }: Site.Site, { absent }: Layout, turn: number): string | undefined => {
  const relays = Site.candidates(view).filter(({ id }) => id !== self && !absent.some(({ node }) => node === id))
  return relays[turn % relays.length]?.id
}

const makeSend = (site: Site.Site, own: Handlers): Send =>
  Effect.fnUntraced(
    function*<A>(kind: "read" | "write", request: (term: string) => Site.Request<A>, since = site.now()) {
      const began = site.now()
      let cause = "the master has not named its holders"
      let tried: Layout | undefined
      let unreached = 0
      for (let failures = 0;; failures++) {
        const layout = site.known
        const isBlocked = site.obstacle !== undefined && site.now() > site.obstacle.since + obstacleMs &&
          site.now() < site.reviewedAt + obstacleMs
        if (isBlocked && (kind === "write" || failures > 4)) break
        if (layout !== undefined) {
          if (layout !== tried) unreached = 0
          tried = layout
          const relay = unreached % 2 === 1 ? relayOf(site, layout, unreached >> 1) : undefined
          const attempt = relay === undefined ? request(layout.id)(own) : site.call(relay, request(layout.id))
          const timeoutMs = kind === "write" ? writeTimeoutMs : (site.now() - began) / 2
          const leftMs = since + deadlineMs - site.now()
          const result = yield* Effect.result(
            Effect.raceFirst(attempt, abandon(site, layout, Math.min(timeoutMs, leftMs)))
          )
          if (Result.isSuccess(result)) return result.success
          cause = result.failure.message
          if (relay !== undefined || result.failure.reason === "unreachable") unreached++
        }
        if (site.now() >= since + deadlineMs) break
        site.nudge()
        yield* Effect.timeoutOption(site.superseded(layout), Math.min(maxBackoffMs, 5 * 2 ** failures))
      }
      site.nudge()
      return yield* Effect.fail(unavailable(site.obstacle?.message ?? cause))
    }
  )

const download = Effect.fnUntraced(function*(send: Send, { id: blob, size }: S.Blob) {
  const value = new Uint8Array(size)
  for (const index of Paths.partsOf(size)) {
    const data = yield* send("read", () => (_) => _.KvDownload({ hops: 1, blob, index }))
    if (data === null) return undefined
    value.set(data, index * Paths.partBytes)
  }
  return value
})

const getLarge = Effect.fnUntraced(
  function*(
    send: Send,
    { maxBytes = Infinity }: KvLink.Get,
    first: S.Result,
    again: Effect.Effect<S.Result, KvLink.Failure>
  ): Effect.fn.Return<Outcome, KvLink.Failure> {
    for (let transfers = 0; transfers < maxTransfers; transfers++) {
      const result = transfers === 0 ? first : yield* again
      if (result._tag !== "Found" || result.blob === undefined) return result
      if (result.blob.size > maxBytes) return { _tag: "Oversized", size: result.blob.size }
      const value = yield* download(send, result.blob)
      if (value !== undefined) return { ...result, value }
    }
    return unavailable("a large value keeps changing")
  }
)

const putLarge = Effect.fnUntraced(function*(
  send: Send,
  { value, ...put }: KvLink.Put,
  blob: string,
  submit: (write: S.Write) => Effect.Effect<S.Result, KvLink.Failure>
) {
  for (let transfers = 0; transfers < maxTransfers; transfers++) {
    // The first attempt has no parts, so a write that is rejected uses no disk space.
    const result = yield* submit({ ...put, value: new Uint8Array(), blob: { id: blob, size: value.length } })
    if (result._tag !== "Missing") return result
    for (const index of Paths.partsOf(value.length)) {
      const data = new Uint8Array(value.subarray(index * Paths.partBytes, (index + 1) * Paths.partBytes))
      yield* send("write", (term) => (_) => _.KvUpload({ term, hops: 1, part: { blob, index, data } }))
    }
  }
  return unavailable("its holders keep changing")
})

export const make = (site: Site.Site, own: Handlers): Client => {
  const send = makeSend(site, own)
  const session = site.view.bootId.toString(36)
  const counts = { submissions: 0, attempts: 0, blobs: 0 }
  const shared = { fork: site.fork, overflow: () => KvLink.failure("overloaded", "too many operations are waiting") }
  const makeReads = (): Queue<KvLink.Read> =>
    Batcher.make({
      ...shared,
      sizeOf: ({ operation }) => Paths.maxInlineBytes / 4 + (operation._tag === "List" ? 1024 * operation.limit : 0),
      run: (items) => {
        const reads = items.map(({ operation }) => operation)
        return send("read", () => (_) => _.KvRead({ hops: 1, reads }), items[0]?.since)
      }
    })
  // Listings are costly, so they do not queue ahead of single keys.
  const reads = { Get: makeReads(), List: makeReads() }
  const writes: Queue<S.Write> = Batcher.make({
    ...shared,
    sizeOf: ({ operation }) => Primary.sizeOf(operation),
    run: (items) => {
      const batch = { session, number: ++counts.submissions, writes: items.map(({ operation }) => operation) }
      return send("write", (term) => {
        const submission = { ...batch, attempt: ++counts.attempts }
        return (_) => _.KvWrite({ term, hops: 1, submission })
      }, items[0]?.since)
    }
  })
  const toResult = <A>(exit: Exit.Exit<A, KvLink.Failure>): A | KvLink.Failure =>
    Exit.isSuccess(exit) ? exit.value : Option.getOrElse(Cause.findErrorOption(exit.cause), () => {
      if (!Cause.hasInterruptsOnly(exit.cause)) site.fork(Effect.logError("a key-value operation failed", exit.cause))
      return unavailable("the operation was aborted; see the node's log")
    })
  const submit = <A>(queue: Queue<A>, operation: A) =>
    Effect.suspend(() => queue.submit({ operation, since: site.now() }))
  return (operation, done) => {
    site.isUsed = true
    const finish = (exit: Exit.Exit<Outcome, KvLink.Failure>): void => done(toResult(exit))
    if (operation._tag === "Get" || operation._tag === "List") {
      return reads[operation._tag].post({ operation, since: site.now() }, (exit) => {
        const result = toResult(exit)
        if (result._tag !== "Found" || result.blob === undefined || operation._tag === "List") done(result)
        else site.fork(Effect.map(Effect.exit(getLarge(send, operation, result, submit(reads.Get, operation))), finish))
      })
    }
    if (operation._tag !== "Put" || operation.value.length <= Paths.maxInlineBytes) {
      return writes.post({ operation, since: site.now() }, finish)
    }
    const put = putLarge(send, operation, `${session}.${++counts.blobs}`, (write) => submit(writes, write))
    site.fork(Effect.map(Effect.exit(put), finish))
  }
}
