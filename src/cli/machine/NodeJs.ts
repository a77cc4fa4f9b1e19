/** Chooses the machines' Node.js version, and moves running machines to it. */
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import { usage } from "../Failure.ts"
import * as Archives from "./Archives.ts"
import * as Cluster from "./Cluster.ts"
import * as MachinePlan from "./MachinePlan.ts"
import * as Rolling from "./Rolling.ts"
import * as Scripts from "./Scripts.ts"
import * as Ssh from "./Ssh.ts"

export interface Flags extends Archives.NodeSource {
  readonly nodeVersion?: string | undefined
}

/** Returns the Node.js version that the user asked for, if any. */
export const wanted = Effect.fnUntraced(function*({ nodeArchive, nodeVersion }: Flags) {
  const archived = /^node-v(.+)-linux-\w+\.tar\.gz$/.exec(Path.basename(nodeArchive ?? ""))?.[1]
  if (nodeArchive !== undefined && archived === undefined) {
    return yield* usage("--node-archive: expected an official file name, such as node-v26.15.1-linux-x64.tar.gz")
  }
  const version = nodeVersion?.replace(/^v/, "") ?? archived
  return version === undefined || /^\d+\.\d+\.\d+$/.test(version) && MachinePlan.isSupportedNode(version)
    ? version
    : yield* usage(`Node.js ${version} is not supported; give a full version from 26.0.0 on`)
})

/** Restarts the machines that run another version, one at a time. Returns their names. */
export const install = Effect.fnUntraced(function*(
  flags: Flags & Cluster.Flags,
  { fleet, targets }: { readonly fleet: Rolling.Fleet; readonly targets: ReadonlyArray<Rolling.Target> },
  version: string
) {
  const folder = MachinePlan.nodeFolder(version)
  const path = `${folder}/bin/node`
  const builds = new Map<string, Archives.Archive>()
  const changes: Array<Rolling.Change> = []
  const outdated = targets.filter(({ own }) => own.node?.version !== version)
  for (const { link, machine } of flags.dryRun ? [] : outdated) {
    // The settings may have changed earlier in this run.
    const own = yield* Cluster.survey(link)
    if (!own.files.includes(path)) {
      const fetch = Cluster.step(flags, `fetch and verify Node.js ${version}`, Archives.node(version, own.arch, flags))
      const build = builds.get(own.arch) ?? (yield* fetch)
      builds.set(own.arch, build)
      const upload = Effect.andThen(
        Ssh.run(link, Scripts.packages({ isolation: false, node: true })),
        Ssh.run(link, Scripts.unpack(folder, { sha256: build.sha256, test: "bin/node --version" }), build.bytes)
      )
      yield* Cluster.step(flags, `upload Node.js ${version} to ${machine.name}`, upload)
    }
    const change = yield* Rolling.replan({ link, machine, own }, {})
    changes.push({ ...change, program: [path, change.program[1]] })
  }
  yield* Rolling.run(fleet, changes)
  yield* Effect.forEach(changes, ({ link }) => Ssh.run(link, Scripts.prune(path)), { discard: true })
  return outdated.map(({ machine }) => machine.name)
})
