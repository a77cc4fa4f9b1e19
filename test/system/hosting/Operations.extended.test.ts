/** Operates a cluster on real systemd and sshd, with the installed package. Needs root. */
import { it } from "vitest"
import * as Operator from "./Operator.ts"

it.for(
  [
    ["settings", "changes a setting everywhere, and undoes one that fails"],
    ["upgrade", "upgrades a cluster from the previous release, rolls back, and replaces a machine"],
    ["single", "upgrades and moves a single machine, and rejects a release that does not start"]
  ] as const
)("%s: %s", ([name], { signal }) => Operator.isolate("OperationsMain.ts", [name], signal))
