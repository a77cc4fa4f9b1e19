/** The gateway's side of `StartupCheck`: starts a version that is being deployed and reports the result.
 *
 * The instance belongs to the version's normal pool, so it is warm when the version goes live. The check fails if the
 * instance exits right after loading.
 *
 * Invariants: F2, M5 (concurrent checks are limited so that hanging functions cannot starve cold starts, and each check
 * keeps at most `maxLines` log lines). */
import * as Executor from "../../functions/protocol/Executor.ts"
import type * as Link from "../../functions/protocol/Link.ts"
import type { ControlLink } from "../ControlLink.ts"
import type { Dispatcher } from "./Dispatcher.ts"

const maxConcurrent = 2
const maxLines = 20
const maxLine = 500
/** Ping timeout for a newly loaded instance. */
const aliveMs = 500
/** How long to keep the instance after a deploy, since the catalog update may not have reached this gateway yet. */
const graceMs = 5000

type Of<Tag extends Link.ToGateway["_tag"]> = Extract<Link.ToGateway, { readonly _tag: Tag }>

export interface Options {
  readonly dispatcher: Dispatcher
  readonly link: ControlLink
  /** Whether the catalog has a version. */
  readonly isKnown: (version: string) => boolean
}

export class StartupProbe {
  readonly #options: Options
  /** Maps each pending check to its version. */
  readonly #open = new Map<number, string>()
  /** Abort controllers for the instances that are starting, keyed by version. */
  readonly #starts = new Map<string, AbortController>()
  /** Checks waiting for a permit, in FIFO order. */
  readonly #waiting = new Map<number, (hasTurn: boolean) => void>()
  #running = 0

  constructor(options: Options) {
    this.#options = options
  }

  async begin({ instances = 1, manifest, trial }: Of<"Try">): Promise<void> {
    this.#open.set(trial, manifest.version)
    if (!await this.#acquire(trial)) return
    const isStatic = manifest.options?.static !== undefined
    const outcome = await (isStatic ? this.#extract(manifest) : this.#try(manifest)).finally(() => this.#release())
    if (outcome._tag === "Started" && instances > 1 && !isStatic) {
      await this.#options.dispatcher.pool(manifest).warmTo(instances)
    }
    this.#options.link.post({ _tag: "Tried", trial, outcome })
  }

  end({ live, trial }: Of<"TryEnd">): void {
    const { isKnown, dispatcher } = this.#options
    const version = this.#open.get(trial)
    this.#open.delete(trial)
    this.#waiting.get(trial)?.(false)
    this.#waiting.delete(trial)
    const pool = version === undefined ? undefined : dispatcher.pools.get(version)
    if (version === undefined || pool === undefined || this.#isOpen(version)) return
    pool.heldUntil = live ? dispatcher.now() + graceMs : 0
    if (live) return
    pool.retired = !isKnown(version)
    if (pool.queue.size === 0) this.#starts.get(version)?.abort()
  }

  #isOpen(version: string): boolean {
    return [...this.#open.values()].includes(version)
  }

  /** Acquires a permit. Resolves to false if the deploy is canceled first. */
  #acquire(trial: number): Promise<boolean> {
    if (this.#running >= maxConcurrent) return new Promise((done) => this.#waiting.set(trial, done))
    this.#running++
    return Promise.resolve(true)
  }

  #release(): void {
    for (const [trial, done] of this.#waiting) {
      this.#waiting.delete(trial)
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
        entry.endsWith("index.html")
          ? { _tag: "Started", tookMs: Math.round(now() - began) }
          : refused("no-handler", "the entry point of a static site must be index.html"),
      (error: Error) => refused("capacity", error.message)
    )
  }

  async #try(manifest: Link.Version): Promise<Link.StartupResult> {
    const { dispatcher } = this.#options
    if (dispatcher.draining) return refused("closed", "the node is shutting down")
    const pool = dispatcher.pool(manifest)
    pool.heldUntil = Infinity
    const lines: Array<string> = []
    const onLog = ({ dropped, text }: Executor.Log): void => {
      if (dropped > 0 && text === Executor.loss.text) return
      lines.push(text.slice(0, maxLine))
      if (lines.length > maxLines) lines.shift()
    }
    const ending = new AbortController()
    this.#starts.set(manifest.version, ending)
    const hooks = { onLog, signal: ending.signal }
    const began = dispatcher.now()
    const failed = (reason: Executor.StartReason, message: string): Link.StartupResult => {
      return { ...refused(reason, message), lines, tookMs: Math.round(dispatcher.now() - began) }
    }
    let started = await pool.warm(hooks)
    // Retry once, because another function may have crashed the host process, or a concurrent deploy of the same
    // version may have canceled the startup.
    if (Executor.isStartError(started) && retryableReasons.has(started.reason)) started = await pool.warm(hooks)
    if (this.#starts.get(manifest.version) === ending) this.#starts.delete(manifest.version)
    if (Executor.isStartError(started)) return failed(started.reason, started.message)
    await Promise.race([started.ping(aliveMs), started.exited])
    const ended = await Promise.race([started.exited, Promise.resolve(undefined)])
    return ended === undefined
      ? { _tag: "Started", tookMs: Math.round(started.initMs) }
      : failed(ended.kind, ended.message)
  }
}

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
