/** Adds the instance's key-value token to the workflow events that it sends, which proves whose they are.
 *
 * The engine is part of a function's bundle, and sends its events with `fetch`. Adding the token here covers the bundles
 * of every release. */
import * as DiagnosticsChannel from "node:diagnostics_channel"
import process from "node:process"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import * as Target from "../../../contract/protocol/Target.ts"
import * as WorkflowJob from "../../../contract/protocol/WorkflowJob.ts"
import * as CallDepth from "./CallDepth.ts"

export const install = (): void =>
  DiagnosticsChannel.subscribe("undici:request:create", (message) => {
    const request = CallDepth.requestOf(message)
    if (typeof request.path !== "string" || !request.path.endsWith(WorkflowJob.path)) return

    // In a group, these are the variables of the function that sends the request.
    const { [KvNames.tokenVariable]: token, SHOAL_LOCAL_SERVER: server } = process.env
    const isForNode = String(request.origin) === server && request.path.startsWith(Target.asyncPrefix)
    if (isForNode && token !== undefined && typeof request.addHeader === "function") {
      request.addHeader(Target.tokenHeader, token)
    }
  })
