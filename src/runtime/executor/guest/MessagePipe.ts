/** Sends control messages from a handler's process to the node. */
import { writeSync } from "node:fs"
import * as Control from "../channel/Control.ts"

/** The function may replace the originals. */
const write = writeSync
const stringify = JSON.stringify
const pause = new Int32Array(new SharedArrayBuffer(4))

/** Writes synchronously, so that the message arrives even if the function then hangs or exits. A report starts a new line,
 * because a group's watchdog may send it in the middle of another message. */
export const post = (message: Control.FromSandbox): void => {
  const bytes = Buffer.from(`${message._tag === "Report" ? "\n" : ""}${stringify(message)}\n`)
  for (let written = 0; written < bytes.length;) {
    try {
      written += write(Control.messageDescriptor, bytes, written)
    } catch (error) {
      if (Reflect.get(Object(error), "code") !== "EAGAIN") return // The node is gone, and the process ends with it.
      Atomics.wait(pause, 0, 0, 1)
    }
  }
}
