/** Decides which functions can run on every node that gets their calls. PURE. */
import type { Options } from "./Options.ts"

const findObstacle = ({ affinity, singleInstance, volumes }: Options): string | undefined => {
  if (volumes !== undefined) return "it has a volume, which is on one node"
  if (singleInstance === true) return "--single-instance allows only one instance"
  return affinity === undefined ? undefined : "--affinity chooses the node for each session"
}

/** A grouped copy costs little memory, so a group is local by default. */
export const isLocal = (options: Options = {}): boolean =>
  options.placement === undefined
    ? options.group !== undefined && findObstacle(options) === undefined
    : options.placement === "local"

/** Returns the error for a version whose other settings rule out its local placement. */
export const findConflict = (name: string, options: Options = {}): string | undefined => {
  const obstacle = options.placement === "local" ? findObstacle(options) : undefined
  return obstacle &&
    `${name} cannot use local placement: ${obstacle}. Pass --placement auto, or set "placement": "auto"`
}
