/** Loads a function into a worker of its own. Only then is it known how calls reach it: a start script may turn out to
 * run a Node.js app, or any other server. */
import type * as Clock from "../../../os/Clock.ts"
import * as Control from "../channel/Control.ts"
import * as Requests from "../channel/Requests.ts"
import type * as ExecutorInstance from "./ExecutorInstance.ts"
import { HandlerInstance } from "./HandlerInstance.ts"
import { loadError, oversized, startError } from "./StartFailure.ts"
import { UpstreamInstance } from "./UpstreamInstance.ts"

export interface Options extends Omit<ExecutorInstance.Options, "initMs" | "isSerial"> {
  readonly began: number
  readonly nice: number
  /** Measures `timeoutMs`. */
  readonly clock: Clock.Clock
  readonly timeoutMs: number
  /** See `CompileCache.read`. */
  readonly compiled: Uint8Array | undefined
}

export interface Loaded {
  readonly instance: ExecutorInstance.ExecutorInstance
  /** A new entry for the `CompileCache`, if there is one. */
  readonly compiled: Uint8Array | undefined
}

/** Rejects with `StartError`. */
export const load = async (options: Options): Promise<Loaded> => {
  const { began, worker } = options
  const { compiled, isSerial } = await requestLoad(options)

  const loaded = { ...options, isSerial, initMs: worker.clock.now() - began }
  const { upstream } = worker
  const instance = upstream === undefined ? new HandlerInstance(loaded) : new UpstreamInstance(loaded, upstream)
  return { instance, compiled }
}

type Response = Pick<Loaded, "compiled"> & Requests.Loaded

const requestLoad = ({ clock, compiled, cpu, nice, spec, timeoutMs, worker }: Options): Promise<Response> => {
  const { bundlePath, env, limits: { memoryMb }, name, version } = spec
  const isCached = compiled !== undefined
  const start: Control.StartHead = {
    name,
    version,
    bundlePath,
    env,
    memoryMb,
    nice,
    timeoutMs: spec.limits.timeoutMs,
    isCached
  }

  worker.host.lowerPriority(worker, nice)
  const stream = worker.mux.open(Requests.encode({ _tag: "Load", start }))
  if (stream === undefined) {
    const ended = worker.reason
    return Promise.reject(ended === undefined ? oversized() : startError(ended.kind, ended.message, ended.exitCode))
  }
  cpu.note(worker)

  const { promise, reject, resolve } = Promise.withResolvers<Response>()
  const cancelTimer = clock.setTimer(
    timeoutMs,
    () => reject(startError("init-timeout", `${name} did not load within ${timeoutMs} ms`))
  )
  stream.onError = (code, message) => {
    cancelTimer()
    reject(loadError(code, message, worker.reason))
  }

  // The function controls the response, so an entry that is too large, or was not asked for, is read and discarded.
  const chunks: Array<Uint8Array> = []
  let room = isCached ? Control.MaxCompiledBytes : 0
  stream.onData = (chunk) => {
    room -= chunk.length
    if (room >= 0) chunks.push(chunk)
    stream.consumed(chunk.length)
  }

  // A server never reads the request. The supervisor reports its open port instead.
  const onReady = (trailer?: Uint8Array): void => {
    cancelTimer()
    worker.host.serve(worker.id)
    const entry = chunks.length > 0 && room >= 0 ? Buffer.concat(chunks.splice(0)) : undefined
    resolve({ ...Requests.decodeLoaded(trailer), compiled: entry })
  }
  stream.onEnd = onReady
  worker.onListening = onReady

  if (compiled !== undefined) stream.write(compiled)
  stream.end()
  return promise
}
