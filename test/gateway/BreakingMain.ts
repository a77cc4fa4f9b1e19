/** A gateway's thread that ends with an exception when it first hears of the members. */
import { parentPort } from "node:worker_threads"
import { serve, type ToGatewayThread } from "../../src/gateway/ThreadServer.ts"

if (parentPort !== null) {
  serve(parentPort)
  parentPort.on("message", (message: ToGatewayThread) => {
    if (message._tag === "Link" && message.message._tag === "View") throw new Error("broken on purpose")
  })
}
