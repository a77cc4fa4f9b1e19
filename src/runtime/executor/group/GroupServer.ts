/** Serves the members of a group to the gateway, over one connection.
 *
 * Invariants: F1, M5 (the node's memory limits the members, and the connection's stream limit the queued loads). */
import * as Executor from "../../../platform/functions/protocol/Executor.ts"
import type * as Mux from "../../mux/Mux.ts"
import * as CallText from "../channel/CallText.ts"
import * as Control from "../channel/Control.ts"
import * as GroupControl from "../channel/GroupControl.ts"
import * as Bindings from "../guest/Bindings.ts"
import { Call } from "../guest/Call.ts"
import * as Disposal from "../guest/Disposal.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as Handler from "../guest/Handler.ts"
import * as HandlerDetection from "../guest/HandlerDetection.ts"
import * as LocalServer from "../guest/LocalServer.ts"
import { NodeConnection } from "../guest/NodeConnection.ts"
import * as Priority from "../host/Priority.ts"
import type { ChangeGuard } from "./ChangeGuard.ts"
import type { Fence } from "./Fence.ts"
import * as GroupedFunction from "./GroupedFunction.ts"
import * as GroupedModule from "./GroupedModule.ts"
import type { Marker } from "./Marker.ts"

/** The node hears of an exit or a stall through another pipe. A call must not be retried until it has. */
const refusalMs = 25

export interface Options {
  readonly fence: Fence
  readonly guard: ChangeGuard
  readonly marker: Pick<Marker, "noteWrite">
  readonly report: (report: GroupControl.Report) => void
  readonly onEnter: GroupedFunction.Group["onEnter"]
  readonly measure: <A>(member: GroupedFunction.GroupedFunction, job: () => A) => A
  readonly onWeighed: (member: number) => void
  /** Called with the estimated size of the code that a member has added or, if negative, released. */
  readonly onResize: (mb: number) => void
  readonly onClose: () => void
}

export class GroupServer implements GroupedFunction.Group {
  readonly members = new Map<number, GroupedFunction.GroupedFunction>()
  readonly connection: NodeConnection
  readonly report: Options["report"]
  readonly onEnter: Options["onEnter"]
  readonly #options: Options
  readonly #loads: Array<() => void> = []
  /** The ID of the latest call's stream. */
  #started = 0

  constructor(options: Options) {
    this.#options = options
    this.report = options.report
    this.onEnter = options.onEnter
    this.connection = new NodeConnection({
      onOpen: (stream, text) => text.startsWith("{") ? this.#onRequest(stream, text) : this.#onCall(stream, text),
      onClose: options.onClose,
      // All members' output is written together, so no member's overrides may apply, and its unload must not cancel it.
      schedule: (onPending) => (isWhole) => {
        const member = GroupedFunction.current()
        if (member?.isUnloaded || member?.hasOverrides) FunctionScope.run(undefined, () => onPending(isWhole))
        else onPending(isWhole)
        options.guard.anticipate()
      }
    })
  }

  remove(member: GroupedFunction.GroupedFunction, message: string): void {
    this.members.delete(member.id)
    this.#options.onResize(-member.sizeMb)
    for (const stream of this.connection.mux?.listStreams(member) ?? []) {
      if (stream.id <= this.#started) stream.error("crashed", message)
    }
  }

  #onCall(stream: Mux.MuxStream, text: string): void {
    const end = text.indexOf("\n")
    const member = this.members.get(Number(text.slice(0, end)))
    const call = new Call(stream, CallText.decode(text.slice(end + 1)))
    if (member !== undefined) stream.assign?.(member)
    this.connection.enqueue(() => {
      const handler = member?.handler
      if (member === undefined || handler === undefined || !this.#options.fence.pass(stream.id)) {
        return void setTimeout(() => stream.error(Executor.unread, "the call did not start"), refusalMs)
      }
      this.#started = stream.id
      if (!GroupControl.isRepeatable(call.head.method)) this.#options.marker.noteWrite(stream.id)
      member.run(() => Handler.start(handler, call))
    })
  }

  #onRequest(stream: Mux.MuxStream, text: string): void {
    if (text === Control.useLocalListener) return stream.end(LocalServer.activate())
    const request: GroupControl.Request<Control.StartHead> = JSON.parse(text)
    const member = this.members.get(request.member)
    switch (request._tag) {
      case "Load":
        LocalServer.route(request.start.env)
        return this.#queueLoad(new GroupedFunction.GroupedFunction(request.member, request.start, this, stream), stream)
      case "Unload":
        return void Promise.resolve(member?.stop(request.graceMs)).then(() => {
          if (request.isWeighed) setImmediate(this.#options.onWeighed, request.member)
          stream.end()
        })
      case "IsIdle":
        return stream.end(Buffer.from(member?.isIdle !== false ? Control.idle : ""))
      case "IsDormant":
        return stream.end(Buffer.from(member?.isDormant === true ? Control.idle : ""))
    }
  }

  /** Loads one member in each turn of the event loop, so that calls get their turn during a burst of starts. */
  #queueLoad(member: GroupedFunction.GroupedFunction, stream: Mux.MuxStream): void {
    this.members.set(member.id, member)
    this.#loads.push(() => void (member.isLoading && member.run(() => this.#load(member, stream))))
    if (this.#loads.length === 1) setImmediate(this.#loadNext)
  }

  readonly #loadNext = (): void => {
    this.#loads.shift()?.()
    if (this.#loads.length > 0) setImmediate(this.#loadNext)
  }

  async #load(member: GroupedFunction.GroupedFunction, stream: Mux.MuxStream): Promise<void> {
    const { fence, guard, measure } = this.#options
    try {
      Disposal.open(member.start.name)
      if (Bindings.areDeclared(member.start)) await Bindings.open(member.start)
      if (!member.isLoading) return
      FunctionScope.run(undefined, () => Priority.lower(member.start.nice))
      stream.head(new Uint8Array())
      this.connection.mux?.flush()
      fence.noteLoad()
      const loading = GroupedModule.load(
        member,
        guard,
        (timeoutMs, evaluate) => measure(member, () => fence.evaluate({ member: member.id, timeoutMs }, evaluate))
      )
      this.#options.onResize(member.sizeMb)
      const handler = await HandlerDetection.find(await loading, member.start)
      // Wait one event loop turn, so that an unhandled rejection during loading is reported as a startup failure.
      await new Promise((resolve) => setImmediate(resolve))
      guard.check()
      member.serve(handler)
    } catch (error) {
      member.failStart(error)
    }
  }
}
