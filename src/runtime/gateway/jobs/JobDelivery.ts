/** Runs the jobs that the control plane has claimed. They go through the same dispatcher as synchronous calls.
 *
 * Jobs yield to live traffic: a job starts only while no call is queued for its function, so a synchronous call
 * never waits behind a backlog of jobs. A job that cannot start soon goes back to the store without consuming an
 * attempt.
 *
 * Invariants: F1 (every delivery gets one outcome), M5 (the job runner's concurrency limit bounds the number of waiting
 * jobs). */
import type { ControlLink, GatewayApi } from "../../../contract/LinkApi.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as JobHeaders from "../../../contract/protocol/JobHeaders.ts"
import * as JobLink from "../../../contract/protocol/JobLink.ts"
import * as ScheduledCall from "../../../contract/protocol/ScheduledCall.ts"
import * as Target from "../../../contract/protocol/Target.ts"
import * as Work from "../../../contract/protocol/Work.ts"
import * as WorkflowJob from "../../../contract/protocol/WorkflowJob.ts"
import * as JobPolicy from "../../../platform/jobs/JobPolicy.ts"
import type { Pool } from "../dispatch/Call.ts"
import * as Canaries from "../dispatch/Canaries.ts"
import type { Dispatcher } from "../dispatch/Dispatcher.ts"
import * as FunctionIndex from "../dispatch/FunctionIndex.ts"
import * as Headers from "../http/Headers.ts"
import * as Mount from "../ingress/Mount.ts"
import * as Callback from "./Callback.ts"
import { JobCall, type Result } from "./JobCall.ts"
import * as JobRules from "./JobRules.ts"
import { Suspects } from "./Suspects.ts"

export interface Options {
  readonly dispatcher: Dispatcher
  readonly link: ControlLink
  readonly resolveMs: number
  /** Explains why the node is not ready, or returns undefined if it is. */
  readonly explainNotReady: () => string | undefined
}

type Delivery = GatewayApi["deliverJob"]["input"] & { readonly report: (outcome: JobLink.Outcome) => void }

interface Resolved extends FunctionIndex.Chosen {
  readonly delivery: Delivery
  readonly request: JobLink.Request
  readonly since: number
}

/** How long a job may wait for its function to have capacity. */
const maxWaitMs = 10_000
/** How often to check whether finished synchronous calls have freed capacity for waiting jobs. */
const recheckMs = 5
/** How often the jobs of a stopped function are offered again. */
const stoppedMs = 5000

const { shed } = JobLink
const stalled = (cause: string): JobLink.Outcome => ({ _tag: "Shed", cause })
const none: ReadonlyArray<string> = []

const hasCapacity = (pool: Pool): boolean =>
  pool.queue.size === 0 && pool.waiting.length === 0 && !pool.policy.isOverloaded &&
  (pool.locating?.length ?? 0) === 0

export class JobDelivery {
  readonly #options: Options
  /** Jobs that are waiting for capacity, by version, oldest first. */
  readonly #waiting = new Map<string, Set<Resolved>>()
  readonly #suspects = new Suspects()
  #timer: NodeJS.Timeout | undefined
  #isResuming = false

  constructor(options: Options) {
    this.#options = options
  }

  deliver(delivery: Delivery): void {
    const { dispatcher: { functions }, explainNotReady, link, resolveMs } = this.#options
    const request = JobLink.decodeRequest(delivery.job.request)
    if (request === undefined) return delivery.report({ _tag: "Dead", message: "the stored request is corrupt" })
    const name = delivery.job.function
    const { deployedAt, ref, versionKey } = request
    const since = this.#options.dispatcher.now()
    const notReady = explainNotReady()
    if (notReady !== undefined) return delivery.report(stalled(notReady))
    const chosen = ref === undefined ? FunctionIndex.choose(functions, name, versionKey) : undefined
    const manifest = chosen?.manifest ?? FunctionIndex.resolve(functions, name, ref)
    if (manifest !== undefined) return this.#admit({ delivery, request, manifest, counted: chosen?.counted, since })
    link.request("resolve", { name, ref }, { timeoutMs: resolveMs }, (manifest) => {
      if (manifest === undefined || manifest === "unavailable") {
        return delivery.report(stalled("the node cannot look up the function, because its catalog is not in sync"))
      }
      if (manifest !== "not-found") return this.#admit({ delivery, request, manifest, counted: undefined, since })
      const message = `the function ${Target.format(name, ref)} no longer exists; deploy it again, then retry the job`
      delivery.report({ _tag: "Dead", message, missing: { ref, deployedAt } })
    })
  }

  #admit(resolved: Resolved): void {
    const { delivery, manifest } = resolved
    if (manifest.options?.static !== undefined) {
      return delivery.report({
        _tag: "Dead",
        message: `${manifest.name} is now a static site, so it cannot run jobs`
      })
    }
    const mayDie = resolved.request.url !== WorkflowJob.path
    if (mayDie && JobPolicy.isExhausted([manifest], delivery.attempt) && this.#isExhaustedOnEveryVersion(resolved)) {
      const detail = { message: JobPolicy.exhausted, begun: true }
      return this.#finish(resolved, { _tag: "Failed", reason: "host-crash", detail }, this.#options.dispatcher.now())
    }
    if (this.#options.dispatcher.stopped.has(manifest.name)) {
      return delivery.report({ _tag: "Shed", delayMs: stoppedMs })
    }
    if (resolved.request.command !== undefined) return this.#runCommand(resolved)
    const waiting = this.#waiting.get(manifest.version)
    if (waiting !== undefined) return void waiting.add(resolved)
    if (this.#tryStart(resolved)) return
    this.#waiting.set(manifest.version, new Set([resolved]))
    this.#timer ??= setInterval(this.#resume, recheckMs).unref()
  }

  #runCommand(resolved: Resolved): void {
    const { delivery: { attempt, job, report }, manifest, request: { command } } = resolved
    if (this.#options.dispatcher.draining) return report(shed)
    const run = { command, label: "schedule", callId: job.id, timeoutMs: manifest.limits.timeoutMs, isStreamed: false }
    this.#options.link.request("command", { _tag: "Run", manifest, ...run }, {}, (exit) => {
      const message = `the command ${exit?.message ?? "was interrupted"}`
      const outcome: JobLink.Outcome = exit?.code === 0
        ? { _tag: "Done" }
        : JobPolicy.onFailure(manifest, { attempt, jitter: Math.random() }, message)
      this.#record(resolved, outcome)
      report(outcome)
    })
  }

  #record({ delivery: { job }, manifest, request }: Resolved, outcome: JobLink.Outcome): void {
    const isRun = request.headers.some(([name]) => name === ScheduledCall.cronHeader)
    this.#options.dispatcher.local.work.onAttempt(
      manifest,
      (isRun ? Work.kindOfRun(job.id) : undefined) ?? "job",
      outcome
    )
  }

  /** A job that was retried under a higher limit than today's still gets its next attempt. */
  #isExhaustedOnEveryVersion({ delivery: { attempt, job }, request: { deployedAt = 0 } }: Resolved): boolean {
    const manifests = this.#options.dispatcher.functions.entries.get(job.function)?.function.manifests ?? []
    const since = Math.max(0, ...manifests.map(({ createdAt }) => createdAt).filter((time) => time <= deployedAt))
    return JobPolicy.isExhausted(manifests.filter(({ createdAt }) => createdAt >= since), attempt)
  }

  readonly #resume = (): void => {
    this.#isResuming = false
    for (const [version, waiting] of this.#waiting) {
      for (const resolved of waiting) {
        if (!this.#tryStart(resolved)) break
        waiting.delete(resolved)
      }
      if (waiting.size === 0) this.#waiting.delete(version)
    }
    if (this.#waiting.size > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** Starts or sheds a job. Returns false if the job has to keep waiting. */
  #tryStart(resolved: Resolved): boolean {
    const { dispatcher } = this.#options
    const { delivery, manifest, since } = resolved
    const pool = dispatcher.pool(manifest)
    if (dispatcher.draining) delivery.report(shed)
    else if (dispatcher.isFull || !hasCapacity(pool)) {
      if (dispatcher.now() - since <= maxWaitMs) return false
      delivery.report(stalled("the function has no capacity to spare"))
    } else if (this.#suspects.begin(delivery.job, delivery.attempt >= JobPolicy.attempts(manifest))) {
      this.#start(resolved, pool)
    } else delivery.report({ _tag: "Shed", delayMs: 1000 })
    return true
  }

  #start(resolved: Resolved, pool: Pool): void {
    const { dispatcher } = this.#options
    const { counted, delivery: { attempt, job }, manifest, request } = resolved
    const { callback, client, origin, ref, url, versionKey } = request
    // A stored job may have a reserved header in another spelling.
    const stored = request.headers.filter(([name]) => !Headers.isAlias(name.toLowerCase()))
    const headers = HeaderBlock.fromPairs([...stored, [JobHeaders.attempt, String(attempt)]])
    const base = Target.prefix + Target.format(job.function, ref)
    const mounted = Mount.apply({
      match: { name: job.function, ref, url, base },
      url: base + url,
      origin: origin ?? "",
      keepPrefix: manifest.options?.keepPrefix === true,
      proxyPrefix: undefined
    }, headers)
    const { canaries } = dispatcher.forwarder
    const arrivedAt = dispatcher.now()
    dispatcher.begin(
      new JobCall({
        info: {
          callId: job.id,
          method: "POST",
          url: mounted.url,
          headers: mounted.headers,
          depth: 0,
          hops: 0,
          path: none,
          entry: true,
          ref,
          requestUrl: base + url,
          origin,
          base: mounted.base,
          client,
          counted,
          canaries,
          wantsCanary: canaries !== undefined && Canaries.takes(canaries, versionKey, pool.routing.local)
        },
        pool,
        arrivedAt,
        body: Buffer.from(request.body, "base64"),
        keepsResponse: callback !== undefined,
        onResult: (result) => this.#finish(resolved, result, arrivedAt)
      })
    )
  }

  #finish(resolved: Resolved, result: Result, startedAt: number): void {
    const { dispatcher } = this.#options
    const { delivery, manifest } = resolved
    if (this.#waiting.size > 0 && !this.#isResuming) {
      // Defer resuming, because the dispatcher frees this call's capacity only after this method returns.
      this.#isResuming = true
      queueMicrotask(this.#resume)
    }
    const outcome = JobRules.toOutcome(
      manifest,
      { attempt: delivery.attempt, jitter: Math.random(), url: resolved.request.url },
      result,
      Date.now()
    )
    this.#record(resolved, outcome)
    const { job } = delivery
    this.#suspects.end(job, outcome, result._tag === "Failed" ? result.reason : undefined)
    const url = resolved.request.callback
    if (url === undefined || outcome._tag === "Shed" || outcome._tag === "Retry") return delivery.report(outcome)
    // The job stays claimed until its callback is sent, so that a crash cannot lose the callback.
    void Callback.send({ url, job, manifest, result, durationMs: dispatcher.now() - startedAt }).then((cause) => {
      if (cause !== undefined) {
        dispatcher.local.log("warn", "failed to send a job callback", {
          function: job.function,
          callId: job.id,
          cause
        })
      }
      delivery.report(outcome)
    })
  }
}
