/** Breaks apps and machines on real systemd and sshd, with the installed package. Needs root. */
import { it } from "vitest"
import * as Operator from "./Operator.ts"

it.for(
  [
    ["changes", "undoes a setting or a release that breaks an app or a domain"],
    ["outages", "announces failures and recoveries, across a change of master"],
    ["upkeep", "serves metrics, patches Node.js, and finds machines that would not survive a reboot"],
    ["quiet", "announces nothing during deploys and restarts"]
  ] as const
)("%s: %s", ([name], { signal }) => Operator.isolate("WatchMain.ts", [name], signal))
