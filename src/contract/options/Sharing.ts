/** Decides which functions can join a group. Only a handler in the worker runtime can share an instance. PURE. */
import type { Options } from "./Options.ts"

/** Says why a version cannot share an instance, as in "it has a volume". Returns undefined if it can. */
export const findObstacle = (options: Options = {}): string | undefined => {
  if (options.static !== undefined) return "it is a static site, which needs no instance"
  if (options.volumes !== undefined) return "it has a volume, which only its own process may use"
  if (options.processes !== undefined) return "it has background processes"
  if (options.release !== undefined) return hasCommand
  if (options.schedules?.some(({ command }) => command !== undefined) === true) return "it has a scheduled command"
  if (options.runtime === "process") return runsAsProcess
  return options.singleInstance === true ? isSingle : undefined
}

const isSingle = "it is a single instance, and a neighbor's fault could leave two running"

const hasCommand = "it has a release command"

/** The ways around some of the obstacles. */
const alternatives: Readonly<Record<string, string>> = {
  [isSingle]: "Remove --single-instance",
  [hasCommand]: "Replace the command with `export const release = async (env) => {…}` in its handler"
}

export const runsAsProcess = "it runs as a process"

/** Formats the error for a function that cannot join its group. `alternative` is a way to make it fit. */
export const explain = (
  { group, name, obstacle, alternative = alternatives[obstacle] }: {
    readonly name: string
    readonly group: string
    readonly obstacle: string
    readonly alternative?: string | undefined
  }
): string => {
  const lead = alternative === undefined
    ? "Only handlers in the worker runtime can share an instance, so"
    : `${alternative}, or`
  return `${name} cannot join the group ${group}: ${obstacle}. ${lead} leave out --group and the "group" setting. ` +
    `To override a project's default, set "group": null in function.json`
}
