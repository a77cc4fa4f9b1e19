/** A gateway thread that crashes when it receives its first member list. */
import { parentPort } from "node:worker_threads"
import type { Message } from "../../../src/os/Channel.ts"
import { serve } from "../../../src/runtime/gateway/ThreadServer.ts"

if (parentPort !== null) {
  serve(parentPort)
  parentPort.on("message", ([, method, input]: Message) => {
    if (method === "link" && (input as Message)[1] === "view") throw new Error("broken on purpose")
  })
}
