/** A gateway thread that crashes when it receives its first member list. */
import { parentPort } from "node:worker_threads"
import { serve, type ToGatewayThread } from "../../src/gateway/ThreadServer.ts"

if (parentPort !== null) {
  serve(parentPort)
  parentPort.on("message", (message: ToGatewayThread) => {
    if (message._tag === "Link" && message.message._tag === "View") throw new Error("broken on purpose")
  })
}
