/** Sends the master's notifications and heartbeats. The URLs are secrets, so no error or log line contains them.
 *
 * A notification is recorded in the catalog once it has been delivered, so a new master neither repeats nor forgets it.
 * If the master fails in between, it is sent twice. Invariants: M5 (one request to each URL at a time, and no queue). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Background from "../../../library/actor/Background.ts"
import { monotonicTime } from "../../../library/actor/MonotonicClock.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as HttpRequest from "../../../os/net/HttpRequest.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as AlertRecord from "../../backup/AlertRecord.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import { Sealing } from "../../secrets/Sealing.ts"
import * as AlertMessage from "./AlertMessage.ts"
import * as Announced from "./Announced.ts"
import * as Incidents from "./Incidents.ts"
import { makeQuotas } from "./Quota.ts"

const check = "alerts"
const heartbeatMs = 60_000
/** Failures that become due within this time share a notification. */
const gatherMs = 5000
/** The least time between notifications. */
const pauseMs = 15_000
const maxBackoffMs = 300_000
/** A longer gap between evaluations means that this node stalled, which says nothing about a failure's duration. */
const maxStepMs = 30_000

export const notifications = Metric.counter("shoal_alerts_sent_total", {
  description: "Notifications that this node has delivered to the webhook",
  incremental: true
})

/** The request failed, and may have been processed. */
export class NotDelivered extends Schema.TaggedError<NotDelivered>()("NotDelivered", { message: Schema.String }) {}

export const readSettings = Catalog.use(({ value }) =>
  Effect.map(value(AlertRecord.settings, AlertRecord.name), Option.getOrElse(() => AlertRecord.off))
)

export const readAnnounced = Catalog.use(({ value }) =>
  Effect.map(
    value(Announced.kind, AlertRecord.name),
    Option.getOrElse((): ReadonlyArray<Announced.Announced> => [])
  )
)

type Send = (request: HttpRequest.Request) => Effect.Effect<{ readonly status: number; readonly body: string }, string>

const sendOverNetwork: Send = Effect.fnUntraced(function*(request) {
  const response = yield* HttpRequest.open(request).pipe(
    Effect.mapError(({ cause }) => `the request failed (${SystemError.codeOf(cause) ?? "no error code"})`),
    Effect.timeoutOrElse({ duration: "10 seconds", orElse: () => Effect.fail("it did not respond within 10 seconds") })
  )
  const read = yield* Effect.option(Effect.timeout(HttpRequest.read(response, 64), "2 seconds"))
  return { status: response.statusCode ?? 0, body: String(Option.getOrUndefined(read)?.body ?? "") }
})

/** Makes a request, and returns the body only if it is short. A simulation replaces the network. */
export const Http = Context.Reference<Send>("shoal/health/alerts/Http", { defaultValue: () => sendOverNetwork })

const decrypt = Effect.fnUntraced(function*(sealed: string) {
  const failed = () => new NotDelivered({ message: "its URL cannot be decrypted" })
  return yield* Effect.mapError((yield* Sealing).open(sealed), failed)
})

/** Posts `message` to an encrypted URL, or else sends a GET request. */
export const send = Effect.fnUntraced(function*(sealed: string, message?: ReturnType<typeof AlertMessage.encode>) {
  const failed = (message: string) => new NotDelivered({ message })
  const url = yield* decrypt(sealed)
  const headers = { "user-agent": "shoal", ...message && { "content-type": message.contentType } }
  const request = {
    url: Redacted.value(url),
    method: message ? "POST" : "GET",
    headers,
    body: message?.body,
    agent: false
  }
  const { body, status } = yield* Effect.mapError((yield* Http)(request), failed)
  if (status < 200 || status >= 300) return yield* failed(`it responded with status ${status}`)
  // Healthchecks.io answers with status 200 even if the check does not exist.
  if (body.trim() === "OK (not found)") {
    return yield* failed("it responded with \"OK (not found)\", so its ID is mistyped or its check was deleted")
  }
})

const track = (what: string, command: string) =>
  Problems.track<NotDelivered>(what, ({ message }) => ({
    check,
    message: `cannot use the ${what}: ${message}`,
    remedy: `Check it with \`shoal alerts test\`, or replace it with \`shoal alerts ${command}\`.`
  }))

const beat = Effect.gen(function*() {
  const { heartbeat } = yield* readSettings
  const isSent = yield* Effect.isSuccess(
    track("heartbeat URL", "heartbeat")(heartbeat === null ? Effect.void : send(heartbeat))
  )
  yield* Effect.sleep(isSent ? heartbeatMs : pauseMs)
})

/** Runs until the scope closes. */
export const make = Effect.gen(function*() {
  const catalog = yield* Catalog
  const { self } = yield* (yield* ClusterManager).view
  const isDue = yield* Latch.make()
  const hasEvaluated = yield* Latch.make()
  const quotaOf = makeQuotas()
  let state = Incidents.restore(yield* readAnnounced)
  let observedAt = yield* monotonicTime
  let failures = 0

  const deliver = Effect.gen(function*() {
    const { format, webhook } = yield* readSettings
    if (webhook === null || Incidents.due(state).length === 0) return
    const quota = quotaOf(Redacted.value(yield* decrypt(webhook)))
    const now = yield* monotonicTime
    const due = quota.admit(Incidents.due(state), now)
    if (due.length === 0) return
    const { covered, text } = AlertMessage.compose(self, due)
    yield* send(webhook, AlertMessage.encode(format, text))
    quota.spend(covered, now)
    state = Incidents.acknowledge(state, covered)
    yield* Metric.update(notifications, 1)
  })
  const hasUnsaved = Effect.map(readAnnounced, (stored) => {
    const keysOf = (list: ReadonlyArray<Announced.Announced>) =>
      list.map(({ hashes = "", key }) => `${key} ${hashes}`).sort().join()
    return keysOf(stored) !== keysOf(Incidents.toStored(state))
  })
  const save = catalog.update(Announced.kind, AlertRecord.name, () => Result.succeed(Incidents.toStored(state)))

  yield* Effect.addFinalizer(() => Effect.forEach(["webhook", "heartbeat URL"], Problems.resolve))
  // A heartbeat vouches for the evaluation too.
  yield* Background.fork("heartbeat", Effect.forever(Effect.all([hasEvaluated.await, hasEvaluated.close, beat])))
  const round = Effect.gen(function*() {
    yield* Effect.all([isDue.await, Effect.sleep(gatherMs), isDue.close])
    failures = (yield* Effect.isSuccess(track("webhook", "webhook")(deliver))) ? 0 : failures + 1
    // The next evaluation repeats a write that failed.
    if (yield* hasUnsaved) yield* Effect.ignore(save, { log: "Debug" })
    yield* Effect.sleep(Math.min(maxBackoffMs, pauseMs * 2 ** Math.max(0, failures - 1)))
  })
  yield* Background.fork("alert delivery", Effect.forever(round), { wake: isDue })

  const observe = Effect.fnUntraced(function*(observation: Incidents.Observation) {
    const now = yield* monotonicTime
    const { warnings = false, webhook } = yield* readSettings
    const problems = observation.problems.filter((each) =>
      each.check !== check && (warnings || each.isWarning !== true)
    )
    const known = warnings ? state : Incidents.withoutWarnings(state)
    const elapsedMs = Math.min(maxStepMs, now - observedAt)
    state = webhook === null ? new Map() : Incidents.observe(known, { ...observation, problems }, elapsedMs)
    observedAt = now
    yield* hasEvaluated.open
    if (Incidents.due(state).length > 0 || failures > 0 || (yield* hasUnsaved)) yield* isDue.open
    return Incidents.isImminent(state)
  }, Effect.provideService(Catalog, catalog))
  /** `observe` takes an evaluation's problems, and returns whether a notification is about to become due. */
  return { observe }
})
