/** Decides how long a process that has just started is watched, by a deploy and by a restart. An app may listen first,
 * and only then find that it cannot reach its database. */
import * as DevMode from "../os/DevMode.ts"
import * as Lifecycle from "./Lifecycle.ts"
import type { Options } from "./options/Options.ts"

/** How long a background process must keep running. `shoal dev` reports a crash when it happens, so it does not wait. */
export const processMs: number = DevMode.isOn ? 0 : Lifecycle.stableMs

/** How long an instance must keep running. A worker or a health check needs no such wait. */
export const instanceMs = ({ health, runtime }: Options = {}): number =>
  runtime === undefined || health !== undefined ? 0 : processMs
