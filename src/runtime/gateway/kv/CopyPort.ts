/** The gateway's port to the database thread. It opens on demand, and carries one request at a time. */
import { MessageChannel, type MessagePort } from "node:worker_threads"
import type { ControlLink } from "../../../contract/LinkApi.ts"
import type * as KvLink from "../../../contract/protocol/KvLink.ts"
import type { ReadCopy } from "./KvRouter.ts"

export const make = (link: ControlLink): ReadCopy => {
  let port: MessagePort | undefined
  let pending: Parameters<ReadCopy>[1] | undefined

  const settle = (results?: KvLink.LeasedResults): void => {
    const done = pending
    pending = undefined
    done?.(results)
  }

  const open = (): MessagePort => {
    const { port1: ours, port2: theirs } = new MessageChannel()
    ours.on("message", settle).once("close", () => {
      port = undefined
      settle()
    }).unref()
    link.notify("kvPort", theirs, [theirs])
    return ours
  }

  return (request, done) => {
    pending = done
    port ??= open()
    port.postMessage(request)
  }
}
