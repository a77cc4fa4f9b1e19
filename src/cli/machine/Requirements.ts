/** Finds the reasons why a node would not start on a machine, before anything is installed there. PURE. */
import * as Result from "effect/Result"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import { CommandError } from "../Failure.ts"
import { isNewer, type Survey } from "./Survey.ts"

const minBubblewrap = "0.6.0"
/** Room to upload and unpack Node.js and Shoal. */
const minFreeMb = 400

type Obstacle = readonly [problem: string, remedy: string]

const withoutIsolation = "To run functions without a sandbox instead, pass --isolation off."

const findObstacle = (
  { entry, system }: Survey,
  { isolation }: Pick<NodeConfig, "isolation">
): Obstacle | undefined => {
  const { bubblewrap, freeMb = Infinity, missingTools, namespaceSetting } = system
  if (missingTools.length > 0) {
    return [`lacks ${missingTools.join(", ")}`, "Install the packages tar, gzip and util-linux."]
  }
  if (entry === undefined && freeMb < minFreeMb) {
    return [`has only ${freeMb} MB free in /opt or /var/lib`, `Free up at least ${minFreeMb} MB.`]
  }
  if (isolation !== "required") return undefined
  if (bubblewrap !== undefined && isNewer(minBubblewrap, bubblewrap)) {
    return [
      `has bubblewrap ${bubblewrap}, but isolation needs ${minBubblewrap} or later`,
      `Install a newer one, or use a system such as Debian 12 or Ubuntu 22.04. ${withoutIsolation}`
    ]
  }
  return namespaceSetting === undefined ? undefined : [
    `does not allow user namespaces, which isolation needs (${namespaceSetting} is 0)`,
    `Raise that setting in /etc/sysctl.d, and run \`sysctl --system\`. ${withoutIsolation}`
  ]
}

export const check = (
  destination: string,
  survey: Survey,
  config: Pick<NodeConfig, "isolation">
): Result.Result<void, CommandError> => {
  const [problem, remedy = ""] = findObstacle(survey, config) ?? []
  return problem === undefined
    ? Result.void
    : Result.fail(new CommandError({ reason: "unsupported-machine", message: `${destination} ${problem}`, remedy }))
}
