/** Serves the members of a group to the gateway, over one connection. See `Requests`.
 *
 * Invariants: F1 (every call ends exactly once, and is handed back only if it has not started), M5 (everything is
 * bounded: the members by the node's memory, and the queued loads by the connection's stream limit). */
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Mux from "../../mux/Mux.ts"
import * as CallText from "../channel/CallText.ts"
import * as GroupControl from "../channel/GroupControl.ts"
import * as Requests from "../channel/Requests.ts"
import * as Bindings from "../guest/Bindings.ts"
import { Call } from "../guest/Call.ts"
import * as DetachedCall from "../guest/DetachedCall.ts"
import * as Disposal from "../guest/Disposal.ts"
import * as FunctionScope from "../guest/FunctionScope.ts"
import * as Handler from "../guest/Handler.ts"
import * as HandlerDetection from "../guest/HandlerDetection.ts"
import { NodeConnection } from "../guest/NodeConnection.ts"
import * as Queries from "../guest/Queries.ts"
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
  /** The stream ID of the latest call that has started. Calls start in the order of their IDs. */
  #started = 0

  constructor(options: Options) {
    this.#options = options
    this.report = options.report
    this.onEnter = options.onEnter
    this.connection = new NodeConnection({
      onCall: (stream, head) => this.#onCall(stream, head),
      onRequest: (stream, head) => this.#onRequest(stream, Requests.decode(head)),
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

    // The member's other calls are still queued. They are handed back in their turn, so that the node can retry them.
    for (const stream of this.connection.mux?.listStreams(member) ?? []) {
      if (stream.id <= this.#started) stream.error("crashed", message)
    }
  }

  #onCall(stream: Mux.MuxStream, head: string): void {
    const idEnd = head.indexOf("\n")
    const member = this.members.get(Number(head.slice(0, idEnd)))
    const call = new Call(stream, CallText.decode(head.slice(idEnd + 1)))
    if (member !== undefined) stream.assign?.(member)

    this.connection.enqueue(() => {
      // While the call was queued, its member may have stopped, or the watchdog may have given up on this process.
      const handler = member?.handler
      const mayStart = member !== undefined && handler !== undefined && this.#options.fence.pass(stream.id)
      if (!mayStart) return handBack(stream)

      this.#started = stream.id
      // If the process dies, the marker tells the node which writes may have run, and so must not be retried.
      if (!GroupControl.isRepeatable(call.head.method)) this.#options.marker.noteWrite(stream.id)
      member.run(() => Handler.start(handler, call))
    })
  }

  #onRequest(stream: Mux.MuxStream, request: Requests.ToGroup): void {
    if (request._tag === "Load") {
      return this.#queueLoad(new GroupedFunction.GroupedFunction(request.member, request.start, this, stream), stream)
    }

    const id = "member" in request ? request.member : GroupControl.noMember
    const member = this.members.get(id)
    if (request._tag !== "Unload") return stream.end(Queries.answer(request, member))

    // A member that has exited or failed to load is gone already, but the node still waits for the response.
    void Promise.resolve(member?.stop(request.graceMs)).then(() => {
      if (request.isWeighed) setImmediate(this.#options.onWeighed, id)
      stream.end()
    })
  }

  /** Loads one member in each turn of the event loop, so that calls get their turn during a burst of starts. */
  #queueLoad(member: GroupedFunction.GroupedFunction, stream: Mux.MuxStream): void {
    this.members.set(member.id, member)

    this.#loads.push(() => {
      // The node may have unloaded the member while it was queued.
      if (member.isLoading) void member.run(() => this.#load(member, stream))
    })
    if (this.#loads.length === 1) setImmediate(this.#loadNext)
  }

  readonly #loadNext = (): void => {
    this.#loads.shift()?.()
    if (this.#loads.length > 0) setImmediate(this.#loadNext)
  }

  async #load(member: GroupedFunction.GroupedFunction, stream: Mux.MuxStream): Promise<void> {
    const { fence, guard, measure } = this.#options
    try {
      Disposal.open(member.start.name, { version: member.start.version, detach: DetachedCall.make(member.start) })
      if (Bindings.areDeclared(member.start)) await Bindings.open(member.start)
      if (!member.isLoading) return
      FunctionScope.run(undefined, () => Priority.lower(member.start.nice))

      // The head starts the node's timeout. It must leave now, because the member's code may block the event loop.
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
      member.serve(handler, Handler.traits().isSerial)
    } catch (error) {
      member.failStart(error)
    }
  }
}

/** Tells the node that a call has not started, and so is safe to retry. */
const handBack = (stream: Mux.MuxStream): void => {
  setTimeout(() => stream.error(Executor.unread, "the call did not start"), refusalMs)
}
