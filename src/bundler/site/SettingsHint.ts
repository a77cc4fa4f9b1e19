/** Tells the user which `function.json` takes a setting for a site. */
import * as Path from "node:path"
import { quote } from "../../contract/Scripts.ts"
import { displayPath } from "../Diagnostic.ts"
import * as FileTree from "../FileTree.ts"

export interface SettingsHint {
  /** The directory that the setting's paths are relative to. */
  readonly home: string
  /** Completes "add it to". */
  readonly destination: string
}

export interface Deploy {
  /** The directory that is deployed. */
  readonly directory: string
  /** The project that builds it. It may be the same directory. */
  readonly owner: string
}

/** A rebuild would delete a new file in the output, so that belongs in the project. */
export const make = ({ directory, owner }: Deploy): SettingsHint => {
  const fileIn = (home: string): string => Path.join(home, "function.json")
  const isOutput = directory !== owner && FileTree.isInside(owner, directory) && !FileTree.isFile(fileIn(directory))
  if (!isOutput) return { home: directory, destination: displayPath(fileIn(directory)) }

  const main = JSON.stringify(FileTree.relativeTo(owner, directory))
  const command = `shoal deploy ${quote(displayPath(owner))}`
  return {
    home: owner,
    destination: `${displayPath(fileIn(owner))} (set "main": ${main} there, and run \`${command}\`)`
  }
}
