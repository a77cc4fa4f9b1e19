/** Builds images of two releases from `examples/container` for a test registry. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { source } from "../../../../src/build/Published.ts"
import * as Installed from "../../../tools/Installed.ts"
import * as Package from "../../e2e/UpgradePackage.ts"
import * as Podman from "../Podman.ts"
import type { Machine } from "./Machine.ts"

/** The release name that the second image reports in responses. */
export const next = "next"

const own = String(source(Installed.root)["version"])
const [major = "", minor = ""] = own.split(".")
export const versions = { first: own, next: `${major}.${Number(minor) + 1}.0` }

export interface Images {
  /** Pushes an image under `name`. Kubernetes needs the `pause` image for every pod. */
  readonly push: (image: "first" | "next" | "pause", name: string) => Promise<void>
}

export const build = async (podman: Podman.Podman, machine: Machine): Promise<Images> => {
  const { folder } = machine
  await Podman.importNode(podman, folder)
  const make = async (tag: string, from: string, file: string, ...args: ReadonlyArray<string>) => {
    await podman.run("build", ...podman.limits, ...args, "--tag", `localhost/${tag}`, "--file", file, from)
  }
  const written = (name: string, text: string) => {
    const file = Path.join(folder, name)
    Fs.writeFileSync(file, text)
    return file
  }
  const context = Path.join(folder, "context")
  Fs.mkdirSync(context)
  Fs.copyFileSync(Path.join(folder, "registry.crt"), Path.join(context, "registry.crt"))
  const trusting = "FROM localhost/node\nCOPY registry.crt /etc/\nENV NODE_EXTRA_CA_CERTS=/etc/registry.crt\n"
  await make("base", context, written("Base", trusting))
  await make("pause", context, written("Pause", "FROM localhost/node\nCMD [\"sleep\", \"infinity\"]\n"))
  for (const [tag, changes] of [["first", []], ["next", Package.named(next)]] as const) {
    await Package.install(Path.join(folder, tag), versions[tag], changes)
    const file = Path.join(Installed.root, "examples/container/Dockerfile")
    await make(tag, Path.join(folder, tag, "package"), file, "--build-arg", "NODE=localhost/base")
  }
  return {
    push: async (image, name) => {
      await machine.run("podman", ...podman.options, "push", "--quiet", `localhost/${image}`, `docker://${name}`)
    }
  }
}
