/** Tells the user how to get a project's native packages for the nodes' platform, without breaking the local ones. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Scripts from "../contract/Scripts.ts"
import type { Bundled } from "./Bundled.ts"
import { displayPath } from "./Diagnostic.ts"
import * as Packages from "./Packages.ts"

/** A package with native code that a function needs. */
export interface NativePackage {
  readonly name: string
  readonly platforms: ReadonlyArray<string>
  /** The project that it is installed in. */
  readonly project: string
  /** Its optional dependencies, which include one build for each platform if it has any. */
  readonly builds: Readonly<Record<string, string>>
}

export const describe = (folder: string): ReadonlyArray<NativePackage> => {
  const platforms = Packages.platformsOf(folder)
  const name = Packages.nameAt(folder)
  const project = folder.slice(0, folder.indexOf(`${Path.sep}node_modules${Path.sep}`))
  const builds = Packages.manifestOf(folder).optionalDependencies ?? {}
  return platforms.length === 0 ? [] : [{ name, platforms, project, builds }]
}

/** Packages name their builds as in `sharp-linuxmusl-x64` and `linux-x64-gnu`. A build for glibc may also suit musl. */
const buildsFor = ({ builds }: NativePackage, os: string, cpu: string, libc: string | undefined) => {
  const all = Object.entries(builds).filter(([name]) => name.includes(os) && name.split(/[^a-z\d]/).includes(cpu))
  const exact = all.filter(([name]) => name.includes("musl") === (libc === "musl"))
  return (exact.length > 0 ? exact : all).map(([name, version]) => Scripts.quote(`${name}@${version}`))
}

/** `target` is a platform such as `linux-x64-glibc`. Returns undefined if no package is known to lack it. */
export const advise = (packages: ReadonlyArray<NativePackage>, target: string): string | undefined => {
  const lacking = packages.filter(({ platforms }) => !platforms.includes(target))
  const [os = "", cpu = "", libc] = target.split("-")
  if (lacking[0] === undefined) return undefined
  const project = Scripts.quote(displayPath(lacking[0].project))
  const builds = lacking.map((each) => buildsFor(each, os, cpu, libc))
  const names = `${[...new Set(lacking.map(({ name }) => name))].join(", ")} must be installed for ${target}`
  if (builds.every(({ length }) => length > 0)) {
    return `${names}. This command adds those builds beside your own, until the next \`npm install\`:\n` +
      `  (cd ${project} && npm install --no-save --force ${[...new Set(builds.flat())].join(" ")})\nThen deploy again.`
  }
  const libcVariable = libc === undefined ? "" : ` npm_config_libc=${libc}`
  // These packages keep a single build, which their install scripts download.
  const variables = `npm_config_platform=${os} npm_config_arch=${cpu}${libcVariable}`
  const copy = Scripts.quote(`${lacking[0].project}-${os}`)
  return `${names}, in place of your own build. This command does that in a copy of the project:\n` +
    `  mkdir -p ${copy} && tar -C ${project} --exclude ./node_modules -cf - . | tar -C ${copy} -xf - && ` +
    `(cd ${copy} && ${variables} npm install --os=${os} --cpu=${cpu})\nThen deploy that copy, with the same --name.`
}

/** Inspects the packages only if advice is needed. */
export const advisor = (packages: ReadonlyArray<string>): Required<Pick<Bundled, "adviseFor" | "packages">> => ({
  packages,
  adviseFor: (target) => advise(packages.flatMap((folder) => describe(Fs.realpathSync(folder))), target)
})
