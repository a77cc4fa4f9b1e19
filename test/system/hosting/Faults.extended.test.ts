/** Breaks each machine of a cluster on real systemd and sshd, and checks `doctor` and the dashboard. Needs root. */
import { it } from "vitest"
import * as Operator from "./Operator.ts"

it.for(["m1", "m2", "m3"])(
  "doctor names %s and the cause of each fault, and the dashboard does not claim health",
  (name, { signal }) => Operator.isolate("FaultsMain.ts", [name], signal)
)
