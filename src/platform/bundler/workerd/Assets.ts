/** Selects the files of a Worker's site from Miniflare's index of it. */
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as FileTree from "../FileTree.ts"

/** The layout of the manifest. An entry has a hash of the file's path, and then the key of its content. */
const headerBytes = 20
const entryBytes = 40
const keyStart = 16
const keyEnd = 32

export interface Index {
  readonly manifest: Buffer
  /** The files by key. */
  readonly files: Readonly<Record<string, { readonly filePath: string }>>
}

export interface Options {
  readonly site: string
  readonly project: string
  /** The env files that `function.json` names. */
  readonly envFiles: ReadonlyArray<string>
}

const isPrivate = (path: string, { envFiles, project, site }: Options): boolean => {
  const file = Path.join(site, path)
  const real = Fs.realpathSync(file)
  const isSettings = /^(?:function\.json|wrangler\.(?:toml|jsonc?))$/.test(Path.relative(project, real))
  return isSettings || envFiles.includes(real) || FileTree.isPrivateKey(real) ||
    [...path.split("/"), ...Path.relative(Fs.realpathSync(site), real).split(Path.sep)].some((name) =>
      /^\.(?:dev\.vars.*|git|wrangler)$/.test(name) || FileTree.isCredentials(name)
    )
}

const checkLink = (file: string, { project, site }: Options): void => {
  const real = Fs.realpathSync(file)
  if ([project, site].some((folder) => FileTree.isInside(Fs.realpathSync(folder), real))) return
  throw new Error(
    `a symlink leads from ${file} to ${real}, which is outside the project: replace the link with a copy of its ` +
      "target, or list it in .assetsignore"
  )
}

/** Withholds credentials. A key is also the file's ETag, so it is derived from the content, where Miniflare uses the
 * modification time. */
export const select = (index: Index, options: Options): Index & { readonly withheld: ReadonlyArray<string> } => {
  const entries = [index.manifest.subarray(0, headerBytes)]
  const files: Record<string, Index["files"][string]> = {}
  const withheld: Array<string> = []
  for (let at = headerBytes; at < index.manifest.length; at += entryBytes) {
    const entry = Buffer.from(index.manifest.subarray(at, at + entryBytes))
    const file = index.files[entry.toString("hex", keyStart, keyEnd)]
    if (file === undefined) throw new Error("Miniflare's asset manifest has an unknown format")
    const source = Path.join(options.site, file.filePath)
    if (isPrivate(file.filePath, options)) {
      withheld.push(source)
      continue
    }
    checkLink(source, options)
    hash("sha256", hash("sha256", FileTree.read(source)) + file.filePath, "buffer").copy(
      entry,
      keyStart,
      0,
      keyEnd - keyStart
    )
    files[entry.toString("hex", keyStart, keyEnd)] = file
    entries.push(entry)
  }
  return { manifest: Buffer.concat(entries), files, withheld: withheld.sort() }
}
