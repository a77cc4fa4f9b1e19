/** Passes calls from a Node.js app's process to the app's port, which a child process or a native add-on has opened.
 *
 * Invariants: F1 (every call ends exactly once). */
import type { Handler } from "../guest/Handler.ts"
import * as LogCapture from "../guest/LogCapture.ts"
import { RequestBody } from "../guest/RequestBody.ts"
import * as StackTraces from "../StackTraces.ts"
import * as HttpText from "./HttpText.ts"
import { type Options, Upstream } from "./Upstream.ts"

export const make = (options: Options): Handler => {
  const upstream = new Upstream(options)
  // A connection outlives the call, so it must not keep the call's context alive.
  return (call) =>
    LogCapture.currentCall.exit(() =>
      new Promise((resolve, reject) => {
        const { head, stream: client } = call
        const server = upstream.call(head)
        const body = call.body ??
          (HttpText.headerOf(head, "upgrade") === undefined ? undefined : new RequestBody(client))
        const send = (): void =>
          body?.read((chunk) => {
            if (chunk === undefined) server.end()
            else if (server.write(chunk)) queueMicrotask(send)
          })
        let owed = 0
        server.onHead = (bytes, isHint) => isHint === true ? client.hint?.(bytes) : client.head(bytes)
        server.onData = (chunk) => client.write(chunk) ? server.consumed(chunk.length) : owed += chunk.length
        server.onEnd = (trailer) => {
          client.end(trailer)
          resolve()
        }
        server.onError = (_, message) => reject(new StackTraces.UsageError(message))
        server.onWritable = send
        client.onWritable = () => {
          server.consumed(owed)
          owed = 0
        }
        call.awaits = "the server's response"
        call.onAbort((error) => {
          server.cancel()
          reject(error)
        })
        send()
      })
    )
}
