/** The gateway's side of `StartupCheck`: starts a version that is being deployed and reports the result.
 *
 * The instance belongs to the version's normal pool, so it is warm when the version goes live. The check fails if the
 * instance exits right after loading. A new process version without a health check is watched for a few seconds.
 *
 * Invariants: F2 (a function has only a bounded effect on others), M5 (concurrent checks of workers are limited so
 * that hanging functions cannot starve cold starts, and each check keeps at most `maxLines` log lines). */
import type { GatewayApi } from "../../../contract/LinkApi.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import * as Group from "../../../contract/protocol/Group.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import { warningPrefix } from "../../../contract/protocol/LogLines.ts"
import * as Stability from "../../../contract/Stability.ts"
import * as UnsavedData from "../../../contract/UnsavedData.ts"
import type * as Channel from "../../../os/Channel.ts"
import * as Clock from "../../../os/Clock.ts"
import type { Dispatcher } from "../dispatch/Dispatcher.ts"
import * as FunctionIndex from "../dispatch/FunctionIndex.ts"
import type { LogMasks } from "../secrets/LogMasks.ts"
import * as InstancePolicy from "./InstancePolicy.ts"
import { graceMs } from "./InstanceSet.ts"

const maxConcurrent = 2
const maxLines = 20
const maxLine = 500
/** Ping timeout for a newly loaded instance. */
const aliveMs = 500
/** How long to keep the instance of a project's function, which waits for the others to start. It can be evicted. */
const projectGraceMs = 60_000

type Check = Channel.Reply<GatewayApi["startupCheck"]>

export interface Options {
  readonly dispatcher: Dispatcher
  readonly masks: LogMasks | undefined
  /** Whether the catalog has a version. */
  readonly isKnown: (version: string) => boolean
  /** Whether to refuse a new version that listens on every interface. One that was deployed before keeps running. */
  readonly refusesExposed: boolean
}

export class StartupProbe {
  readonly #options: Options
  /** Maps each pending check to its version. */
  readonly #open = new Map<Check, string>()
  /** Abort controllers for the instances that are starting, keyed by version. */
  readonly #starts = new Map<string, AbortController>()
  /** The output of the versions being checked. Concurrent checks of one version share an instance. */
  readonly #outputs = new Map<string, { readonly lines: Array<string>; readonly warnings: Set<string> }>()
  /** Checks waiting for a permit, in FIFO order. */
  readonly #waiting = new Map<Check, (hasTurn: boolean) => void>()
  #running = 0

  constructor(options: Options) {
    this.#options = options
  }

  async begin(request: Link.StartupRequest, check: Check): Promise<void> {
    const { domains = [], instances = 1, isPrewarm = false, manifest } = request
    // A version that has passed its check is about to be called, so its start outlives the request.
    check.onCancel = (reason) => this.#end(check, reason === "live" ? "live" : isPrewarm ? "abandoned" : "failed")
    this.#open.set(check, manifest.version)
    // An app may take minutes to start, and must not hold up other deploys.
    const isLimited = manifest.options?.runtime === undefined
    if (isLimited && !await this.#acquire(check)) return
    const isStatic = manifest.options?.static !== undefined
    const outcome = await (isStatic ? this.#extract(manifest) : this.#try(manifest, isPrewarm, domains))
      .finally(() => isLimited && this.#release())
    if (outcome._tag === "Started" && instances > 1 && !isStatic) {
      await this.#options.dispatcher.pool(manifest).warmTo(instances, "check")
    }
    check.write(this.#options.masks?.startupResult(outcome) ?? outcome)
  }

  #end(check: Check, outcome: "live" | "abandoned" | "failed"): void {
    const { isKnown, dispatcher } = this.#options
    const version = this.#open.get(check)
    this.#open.delete(check)
    this.#waiting.get(check)?.(false)
    this.#waiting.delete(check)
    const pool = version === undefined ? undefined : dispatcher.pools.get(version)
    if (version === undefined || this.#isOpen(version)) return
    this.#outputs.delete(version)
    if (pool === undefined) return
    const awaitsProject = pool.manifest.options?.project !== undefined && !pool.isPinned &&
      FunctionIndex.stageOf(dispatcher.functions, pool.manifest) !== "current"
    pool.endCheck(outcome === "failed" ? 0 : awaitsProject ? projectGraceMs : graceMs)
    if (outcome === "live") return
    if (!isKnown(version)) pool.stage = "removed"
    if (outcome === "failed" && pool.queue.size === 0) this.#starts.get(version)?.abort()
  }

  #isOpen(version: string): boolean {
    return [...this.#open.values()].includes(version)
  }

  /** Acquires a permit. Resolves to false if the deploy is canceled first. */
  #acquire(check: Check): Promise<boolean> {
    if (this.#running >= maxConcurrent) return new Promise((done) => this.#waiting.set(check, done))
    this.#running++
    return Promise.resolve(true)
  }

  #release(): void {
    for (const [check, done] of this.#waiting) {
      this.#waiting.delete(check)
      return done(true)
    }
    this.#running--
  }

  /** A static site has no instance, so it passes the check once its files are on disk. */
  #extract(manifest: Link.Version): Promise<Link.StartupResult> {
    const { local, now } = this.#options.dispatcher
    const began = now()
    return local.bundle(manifest).then(
      (entry): Link.StartupResult =>
        /(?:index\.html|\.shoal-site\.json)$/.test(entry)
          ? { _tag: "Started", tookMs: Math.round(now() - began) }
          : refused("no-handler", "the entry point of a static site must be index.html"),
      (error: Error) => refused("capacity", error.message)
    )
  }

  /** Explains why a new version must not go live although it runs. */
  async #findFlaw(instance: Executor.Instance, { options }: Link.Version): Promise<string | undefined> {
    if (instance.isExposed === true && this.#options.refusesExposed) return exposed
    const paths = await instance.findUnsaved?.({ onlyDatabases: true }) ?? []
    return paths.length === 0 ?
      undefined :
      `it keeps a database in ${paths.join(", ")}, which would be lost when the app stops. ` +
      UnsavedData.advise({ paths, volumes: options?.volumes ?? [] })
  }

  async #try(manifest: Link.Version, isPrewarm: boolean, domains: ReadonlyArray<string>): Promise<Link.StartupResult> {
    const { dispatcher, isKnown } = this.#options
    const pool = dispatcher.pool(manifest)
    const purpose = isPrewarm ? "check" : "deploy"
    const obstacle = InstancePolicy.findObstacle(purpose, pool)
    if (obstacle !== undefined) return refused("closed", InstancePolicy.explanations[obstacle])
    pool.beginCheck(domains)
    const output = this.#outputs.get(manifest.version) ?? { lines: [], warnings: new Set() }
    if (this.#isOpen(manifest.version)) this.#outputs.set(manifest.version, output)
    const { lines, warnings } = output
    const onLog = ({ dropped, level, text }: Executor.Log): void => {
      if (dropped > 0 && text === Executor.loss.text) return
      const line = text.slice(0, maxLine)
      if (level === "warn" && line.startsWith(warningPrefix) && warnings.size < maxLines) {
        warnings.add(line.slice(warningPrefix.length))
      }
      lines.push(line)
      if (lines.length > maxLines) lines.shift()
    }
    const ending = new AbortController()
    this.#starts.set(manifest.version, ending)
    const hooks = { onLog, signal: ending.signal }
    const began = dispatcher.now()
    const failed = (
      reason: Executor.StartReason,
      message: string,
      exitCode: number | null = null
    ): Link.StartupResult => {
      // Warnings come last, so that a long stack trace cannot hide the cause.
      const notes = [...warnings].map((text) => warningPrefix + text)
      const last = [...lines.filter((line) => !notes.includes(line)), ...notes].slice(-maxLines)
      return { ...refused(reason, message), exitCode, lines: last, tookMs: Math.round(dispatcher.now() - began) }
    }
    const wasRunning = pool.slots.some(({ use }) => use !== "outdated")
    let started = await pool.warm(purpose, hooks)
    // Retry once, because another function may have crashed the host process, or a concurrent deploy of the same
    // version may have canceled the startup.
    if (Executor.isStartError(started) && retryableReasons.has(started.reason) && !ending.signal.aborted) {
      started = await pool.warm(purpose, hooks)
    }
    if (this.#starts.get(manifest.version) === ending) this.#starts.delete(manifest.version)
    if (Executor.isStartError(started)) return failed(started.reason, started.message, started.exitCode)
    // The check after a restart starts functions that may also run elsewhere by now.
    if (isPrewarm && !wasRunning && isKnown(manifest.version)) pool.settledAt = undefined
    // The instance may have been running before this deploy.
    const tookMs = Math.round(wasRunning ? dispatcher.now() - began : started.initMs)
    await Promise.race([started.ping(aliveMs), started.exited])
    const ended = await Promise.race([started.exited, Promise.resolve(undefined)])
    if (ended !== undefined) return failed(ended.kind, ended.message, ended.exitCode)
    const stableMs = Stability.instanceMs(manifest.options)
    if (stableMs > 0 && !isPrewarm && !isKnown(manifest.version)) {
      const since = pool.slots.find(({ instance }) => instance === started)?.startedAt ?? dispatcher.now()
      const remaining = Math.max(0, since + stableMs - dispatcher.now())
      const exit = await Promise.race([started.exited, Clock.sleep(dispatcher, remaining, { ref: false })])
      const seconds = ((dispatcher.now() - since) / 1000).toFixed(1)
      if (exit !== undefined) {
        return failed(exit.kind, `it failed ${seconds} s after starting: ${exit.message}`, exit.exitCode)
      }
    }
    const flaw = isPrewarm || isKnown(manifest.version) ? undefined : await this.#findFlaw(started, manifest)
    if (flaw !== undefined) return { ...refused("crashed", flaw), tookMs }

    const separation = dispatcher.local.executor.separations?.find(({ version }) => version === manifest.version)
    if (separation !== undefined) warnings.add(Group.describe(separation))
    return { _tag: "Started", tookMs, ...(warnings.size > 0 ? { warnings: [...warnings] } : {}) }
  }
}

const exposed = "it listens on every network interface of a public node, so visitors could bypass the gateway. " +
  "Make it listen on $HOST (127.0.0.1). If a firewall closes all other ports, start the nodes with --app-ports firewalled"

const retryableReasons: ReadonlySet<Executor.StartReason> = new Set(["host-crash", "stopped"])

const refused = (
  reason: Executor.StartReason,
  message: string
): Link.StartupResult & { readonly _tag: "NotStarted" } => ({
  _tag: "NotStarted",
  reason,
  message,
  lines: [],
  tookMs: 0
})
