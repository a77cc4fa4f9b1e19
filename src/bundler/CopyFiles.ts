/** Keeps production's credentials out of a preview, an environment and `shoal dev`, even if the code names their files. */
import * as Path from "node:path"
import { fileError } from "./Diagnostic.ts"
import * as FileTree from "./FileTree.ts"

/** All paths are real. */
export interface CopyFiles {
  /** The env files of production and of the other environments. */
  readonly foreign: ReadonlyArray<string>
  /** The files, directories and globs that the copy's own settings list. */
  readonly own: ReadonlyArray<string>
  /** Set for `shoal dev` without an environment, which may use the developer's other credentials. */
  readonly isLocal: boolean
}

const inCredentialDirectory = /[\\/]\.(?:ssh|aws|gnupg|kube)[\\/][^\\/]+$/
const envFile = /(?:\.env|[\\/]\.env\.[^\\/]*)$/

const isCredential = (file: string): boolean =>
  FileTree.isCredentials(Path.basename(file)) || inCredentialDirectory.test(file) || FileTree.isPrivateKey(file)

/** An env file is emptied, because `node --env-file` and `process.loadEnvFile` fail without one. */
export const classify = ({ foreign, isLocal, own }: CopyFiles): FileTree.Classify => {
  const listed = own.map(FileTree.toMatcher)
  return (file) => {
    const isForeign = foreign.includes(file) || (!isLocal && isCredential(file) && !FileTree.isThirdParty(file))
    if (!isForeign || listed.some((matches) => matches(file)) || !FileTree.isFile(file)) return undefined
    return foreign.includes(file) || envFile.test(file) ? "emptied" : "omitted"
  }
}

export const remedy = `A preview or an environment gets such a file only if its own "files" lists it`

/** Throws if the bundler has compiled a key into the code, from where it cannot be left out. */
export const checkImports = (copy: CopyFiles, inputs: ReadonlyArray<string>): void => {
  const treatmentOf = classify(copy)
  const key = inputs.find((file) => FileTree.isPrivateKey(file) && treatmentOf(file) !== undefined)
  if (key === undefined) return
  throw fileError(key, `is imported by the code, and may hold production's credentials. ${remedy}`)
}
