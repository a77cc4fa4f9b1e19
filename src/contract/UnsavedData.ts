/** Tells users how to keep the files that an app writes outside its volume. A directory's path ends in a slash. PURE. */
import * as Volume from "./protocol/Volume.ts"
import * as Scripts from "./Scripts.ts"

export interface UnsavedData {
  readonly paths: ReadonlyArray<string>
  /** The paths that the version's volume keeps. */
  readonly volumes: ReadonlyArray<string>
}

/** Asks a version's running instances for the paths of their data, apart from that in their volume or under `except`. */
export interface Search {
  readonly version: string
  readonly except: ReadonlyArray<string>
}

const withoutSlash = (path: string): string => path.replace(/\/$/, "")

/** Whether a path is one of the `declared` ones, or inside one. */
export const isDisposable = (declared: ReadonlyArray<string>, path: string): boolean =>
  declared.some((each) => `${path}/`.startsWith(`${each}/`))

/** Whether the data is at one of the volume's own paths, because the app has removed the link there. */
export const isUnlinked = ({ paths, volumes }: UnsavedData): boolean =>
  paths.some((path) => volumes.map(Volume.placeOf).includes(withoutSlash(path)))

/** With the name of a `live` function, the advice is to update it instead of deploying it. */
export const advise = (data: UnsavedData, live?: string): string => {
  if (isUnlinked(data)) {
    return "The app replaced its volume's link. Make it write inside the directory, or keep its parent."
  }
  const toFlag = (path: string): string =>
    path.endsWith("/") || Volume.isFile(path) ? withoutSlash(path) : Volume.filePrefix + path
  const flags = data.paths.map((path) => `--volume ${Scripts.quote(toFlag(path))}`).join(" ")
  const list = data.paths.map((path) => JSON.stringify(withoutSlash(path))).join(", ")
  return `To keep such data, ${live === undefined ? "deploy with `" : `run \`shoal update ${live} `}${flags}\`. ` +
    `If the app can lose it, or only reads it, add "disposable": [${list}] to function.json.`
}
