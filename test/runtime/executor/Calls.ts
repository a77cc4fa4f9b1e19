/** Helpers for starting fixture functions and reading their responses. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../src/contract/protocol/HeaderBlock.ts"
import type * as Mux from "../../../src/runtime/mux/Mux.ts"
import * as Grouping from "../../tools/Grouping.ts"

const fixtures = Path.resolve(import.meta.dirname, "../../fixtures/functions")

export const spec = (name: string, changes: Partial<Executor.StartSpec> = {}): Executor.StartSpec => ({
  version: `version-of-${name}`,
  name,
  bundlePath: Path.join(fixtures, `${name}.js`),
  env: {},
  limits: { memoryMb: 128 },
  ...changes,
  ...Grouping.name !== undefined && { options: { group: Grouping.name, ...changes.options } }
})

/** Creates a directory for functions that a test generates. */
export const folder = () => {
  const path = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-functions-"))
  let written = 0
  return {
    path,
    /** Writes a function and returns its start spec. */
    write: (code: string, changes: Partial<Executor.StartSpec> = {}): Executor.StartSpec => {
      const name = `written-${++written}`
      const bundlePath = Path.join(path, `${name}.mjs`)
      Fs.writeFileSync(bundlePath, code)
      return spec(name, { bundlePath, ...changes })
    },
    remove: () => Fs.rmSync(path, { recursive: true, force: true })
  }
}

export interface Reply {
  readonly status: number
  readonly headers: ReadonlyArray<readonly [string, string]>
  readonly body: string
  readonly trailer: Partial<Executor.ReplyTrailer>
  readonly error: { readonly code: string; readonly message: string } | undefined
}

let calls = 0

export type Changes = Partial<Omit<Executor.CallHead, "headers">> & {
  readonly headers?: ReadonlyArray<Readonly<HeaderBlock.Pair>>
}

export const open = (instance: Executor.Instance, url: string, changes: Changes = {}) =>
  instance.call({
    callId: `call-${++calls}`,
    method: "GET",
    url,
    timeoutMs: 30_000,
    depth: 0,
    ...changes,
    headers: HeaderBlock.fromPairs(changes.headers ?? [])
  })

/** Reads a call until it completes or fails. */
export const read = (stream: Mux.MuxStream): Promise<Reply> => {
  const { promise, resolve } = Promise.withResolvers<Reply>()
  let head: Executor.ReplyHead = { status: 0, headers: [] }
  const chunks: Array<Uint8Array> = []
  const done = (trailer: Reply["trailer"], error: Reply["error"]): void =>
    resolve({ ...head, body: Buffer.concat(chunks).toString("utf8"), trailer, error })
  stream.onHead = (bytes) => {
    head = JSON.parse(Buffer.from(bytes).toString("utf8"))
  }
  stream.onData = (chunk) => {
    chunks.push(chunk)
    stream.consumed(chunk.length)
  }
  stream.onEnd = (trailer) => done(JSON.parse(Buffer.from(trailer).toString("utf8")), undefined)
  stream.onError = (code, message) => done({}, { code, message })
  return promise
}

export const call = (
  instance: Executor.Instance,
  url: string,
  changes: Changes & { readonly body?: Uint8Array } = {}
): Promise<Reply> => {
  const { body, ...head } = changes
  const stream = open(instance, url, head)
  const reply = read(stream)
  if (body !== undefined) stream.write(body)
  stream.end()
  return reply
}

/** Collects log lines and waits for one. */
export const lines = () => {
  const seen: Array<Executor.Log> = []
  const waiting: Array<() => void> = []
  const until = async (holds: (line: Executor.Log) => boolean): Promise<Executor.Log> => {
    for (;;) {
      const found = seen.find(holds)
      if (found !== undefined) return found
      await new Promise<void>((resolve) => waiting.push(resolve))
    }
  }
  return {
    seen,
    until,
    onLog: (line: Executor.Log): void => {
      seen.push(line)
      for (const wake of waiting.splice(0)) wake()
    },
    find: (text: string) => until((line) => line.text.includes(text))
  }
}
