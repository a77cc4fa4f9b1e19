/** One version of a function in a group's process: its scope, its resources and its life cycle.
 *
 * Invariants: F1 (unloading a member fails the calls that it has started). */
import { EventEmitter } from "node:events"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Mux from "../../mux/Mux.ts"
import type * as Control from "../channel/Control.ts"
import * as GroupControl from "../channel/GroupControl.ts"
import * as Requests from "../channel/Requests.ts"
import * as Call from "../guest/Call.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import type * as Handler from "../guest/Handler.ts"
import { failLoad } from "../guest/InstanceServer.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import * as Shutdown from "../guest/Shutdown.ts"
import type * as Uncaught from "../guest/Uncaught.ts"
import type * as Primordials from "./Primordials.ts"
import { Resources } from "./Resources.ts"

const shutdownEvents = ["SIGTERM", "beforeExit", "exit"]
const shutdownPollMs = 20
const errorEvents = ["uncaughtException", "unhandledRejection"]

/** Stands for Shoal's error handling among a member's listeners. Some packages exit if they find no listener. */
export const defaultListener = (): void => {}

/** Unwinds the stack of a member that has called `process.exit`. */
class Exit extends Error {}

type State =
  | { readonly _tag: "Loading"; readonly stream: Mux.MuxStream }
  | { readonly _tag: "Serving"; readonly handler: Handler.Handler }
  | { readonly _tag: "Stopping" }
  | { readonly _tag: "Unloaded"; readonly at: number }

export interface Group {
  readonly report: (report: GroupControl.Report) => void
  /** Called before a member's code runs. */
  readonly onEnter: (member: GroupedFunction) => void
  /** Forgets an unloaded member, and fails the calls that it has started. */
  readonly remove: (member: GroupedFunction, message: string) => void
}

export class GroupedFunction implements FunctionScope.Scope, Mux.StreamOwner, Uncaught.Owner {
  readonly id: number
  readonly locals: FunctionScope.Scope["locals"] = new Map()
  readonly start: Control.StartHead
  readonly resources = new Resources()
  /** Holds the listeners that the member adds to `process`. */
  readonly events = new EventEmitter()
  inflight = 0
  /** The estimated memory of the member's code, in MiB. */
  sizeMb = 0
  /** Whether shared objects behave differently in its scope. See `Overrides`. */
  hasOverrides = false
  /** How many comparisons in a row have found no change after its code ran. */
  cleanChecks = 0
  /** See `Prelude.findTested`. */
  tested: Primordials.Table<true> | undefined
  readonly #group: Group
  #state: State
  #isLeaving = false

  constructor(id: number, start: Control.StartHead, group: Group, stream: Mux.MuxStream) {
    this.id = id
    this.start = start
    this.#group = group
    this.#state = { _tag: "Loading", stream }
    for (const event of errorEvents) this.events.on(event, defaultListener)
  }

  get isLoading(): boolean {
    return this.#state._tag === "Loading"
  }

  /** Whether it has asked for an instance of its own. */
  get isLeaving(): boolean {
    return this.#isLeaving
  }

  get isUnloaded(): boolean {
    return this.#state._tag === "Unloaded"
  }

  /** The time since it was unloaded. */
  get unloadedMs(): number {
    return this.#state._tag === "Unloaded" ? performance.now() - this.#state.at : 0
  }

  get handler(): Handler.Handler | undefined {
    return this.#state._tag === "Serving" ? this.#state.handler : undefined
  }

  get isIdle(): boolean {
    return !FunctionScope.run(this, Call.hasBackgroundWork)
  }

  get tasks(): Executor.Tasks {
    return FunctionScope.run(this, Call.countTasks)
  }

  get isDormant(): boolean {
    return this.isIdle && this.resources.isEmpty &&
      !shutdownEvents.some((event) => this.events.listeners(event).some(Shutdown.isActive))
  }

  run<A>(job: () => A): A {
    this.#group.onEnter(this)
    return FunctionScope.run(this, job)
  }

  serve(handler: Handler.Handler, isSerial: boolean): void {
    if (this.#state._tag !== "Loading") return
    this.#state.stream.end(Requests.encodeLoaded({ isSerial, sizeMb: this.sizeMb }))
    this.#state = { _tag: "Serving", handler }
  }

  readonly failStart = (error: unknown): boolean => {
    if (this.#state._tag !== "Loading") return this.isUnloaded
    failLoad(this.#state.stream, error)
    this.unload()
    return true
  }

  readonly retire = (message: string): void => this.#group.report({ _tag: "Threw", member: this.id, message })

  /** Asks for an instance of the member's own. A member that is still loading gives up at once. */
  leave(message: string): void {
    if (this.#isLeaving || this.isUnloaded) return
    this.#isLeaving = true
    this.#group.report({ _tag: "Unshareable", member: this.id, message })
    this.abortLoad(GroupControl.unshareable, message)
  }

  /** Asks for a fresh copy in the group. */
  restart(): void {
    this.abortLoad(Executor.displaced, "a shared object changed while it was loading")
    if (this.#state._tag === "Serving" && !this.#isLeaving) this.#group.report({ _tag: "Outdated", member: this.id })
  }

  abortLoad(code: string, message: string): void {
    if (this.#state._tag !== "Loading") return
    this.#state.stream.error(code, message)
    this.unload()
  }

  /** Like `leave`, for an operation that must not happen in a group at all. */
  refuse(message: string): never {
    this.leave(message)
    throw new TypeError(`the function is moving out of its group, because ${message}`)
  }

  /** Implements `process.exit`. */
  exit(code: number): never {
    const state = this.#state
    this.#state = state._tag === "Unloaded" ? state : { _tag: "Stopping" }
    if (state._tag === "Serving") this.#group.report({ _tag: "Exited", member: this.id, code })
    if (state._tag === "Loading") state.stream.error("exited", String(code))
    this.#emitLast("exit", code)
    this.unload(`it exited with code ${code}`)
    throw new Exit("the function has exited")
  }

  /** Runs the member's shutdown listeners, and unloads it once it has nothing left to do. */
  async stop(graceMs: number): Promise<void> {
    if (this.#state._tag !== "Serving" || graceMs === 0) return this.unload()
    this.#state = { _tag: "Stopping" }
    const deadline = performance.now() + graceMs
    Shutdown.beforeSignal(this.events.listeners("SIGTERM"))
    for (const [event, value] of [["SIGTERM", "SIGTERM"], ["beforeExit", 0]] as const) {
      if (!this.#listensFor(event)) continue
      this.#emitLast(event, value)
      do await sleep(shutdownPollMs)
      while (!this.isUnloaded && this.resources.isReferenced && performance.now() < deadline)
    }
    this.#emitLast("exit", 0)
    this.unload()
  }

  unload(message = "the instance stopped"): void {
    if (this.isUnloaded) return
    FunctionScope.run(this, LogCapture.flush)
    FunctionScope.run(undefined, () => {
      this.#state = { _tag: "Unloaded", at: performance.now() }
      this.events.removeAllListeners()
      this.locals.clear()
      this.#group.remove(this, message)
      // The caller may be in the middle of creating a resource.
      process.nextTick(() => this.resources.close())
    })
  }

  #listensFor(event: string): boolean {
    return this.events.listenerCount(event) > 0
  }

  #emitLast(event: string, value: unknown): void {
    const listeners = this.events.rawListeners(event)
    this.events.removeAllListeners(event)
    this.run(() => {
      try {
        for (const listener of listeners) listener.call(process, value)
      } catch (error) {
        if (!(error instanceof Exit)) console.error(`the ${event} listener failed:`, error)
      }
    })
  }
}

/** Returns the member whose code is running. */
export const current = (): GroupedFunction | undefined => FunctionScope.current() as GroupedFunction | undefined

export type Method = (this: object, ...values: ReadonlyArray<unknown>) => unknown
type Patch = (member: GroupedFunction, self: object, values: ReadonlyArray<unknown>, original: Method) => unknown

/** Replaces a shared method for members. */
export const patch = (owner: object, name: string, forMember: Patch): void => {
  const original: Method = Reflect.get(owner, name)
  Reflect.set(owner, name, function(this: object, ...values: ReadonlyArray<unknown>): unknown {
    const member = current()
    return member === undefined ? original.apply(this, [...values]) : forMember(member, this, values, original)
  })
}
