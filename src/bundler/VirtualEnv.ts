/** Makes a Python virtual environment work on a node.
 *
 * A virtual environment refers to the local interpreter and to its own location by absolute paths. The deployed copy
 * uses relative paths instead, and links itself to a compatible interpreter when it first runs. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { warningPrefix } from "../contract/protocol/LogLines.ts"
import { quote } from "../contract/Scripts.ts"
import * as NativeTarget from "../os/NativeTarget.ts"
import * as FileTree from "./FileTree.ts"

export const isVirtualEnv = (path: string): boolean => FileTree.isFile(Path.join(path, "pyvenv.cfg"))

/** Generates `bin/python`. `suffix` is the file suffix of the compiled extensions, which names their platform. */
const launcher = (version: string, home: string, suffix: string | undefined): string => {
  const check = "import importlib.machinery as m, os, sys; " +
    `assert "%d.%d" % sys.version_info[:2] == "${version}" and "${suffix ?? ".so"}" in m.EXTENSION_SUFFIXES; ` +
    "print(os.path.realpath(sys.executable))"
  const problem = `${warningPrefix}the virtual environment was ignored, because it needs Python ${version}` +
    `${suffix === undefined ? "" : ` (${suffix.slice(1, -3)})`}, which is not in this node's PATH. ` +
    (suffix?.includes("darwin") === true
      ? "Run the command that `shoal deploy` printed, to install its packages for Linux"
      : "Install that Python on every node, or create the environment with the nodes' Python")
  return `#!/bin/sh
bin=$(cd "$(dirname "$0")" && pwd)
if [ ! -e "$bin/.python" ]; then
  outside=$(printf '%s\\n' "$PATH" | tr : '\\n' | grep -vxF "$bin" | paste -sd: -)
  for name in ${quote(Path.join(home, `python${version}`))} python${version} python3; do
    found=$(PATH=$outside; "$name" -IS -c ${quote(check)} 2>/dev/null) && break
  done
  [ -n "$found" ] || { echo ${quote(problem)} >&2; PATH=$outside; exec python3 "$@"; }
  ln -sf "$found" "$bin/.python"
fi
exec "$bin/.python" "$@"
`
}

/** Matches both forms in which installers name a script's interpreter. */
const shebang = /^#!(?:\/bin\/sh\n'''exec' .*python.*\n' '''|.*python.*)\n/
const relativeShebang = `#!/bin/sh\n'''exec' "$(dirname "$0")/python" "$0" "$@"\n' '''\n`

/** Adds the bytecode of a module, if it is current. Python validates bytecode by its source's modification time, which a
 * deploy does not preserve, so the copy is marked as one that needs no validation (PEP 552). */
const addBytecode = (tree: FileTree.FileTree, source: string, as: string, version: string): void => {
  const name = Path.join("__pycache__", `${Path.basename(source, ".py")}.cpython-${version.replace(".", "")}.pyc`)
  const file = Path.join(source, "..", name)
  if (!FileTree.isFile(file) || tree.isExcluded(file)) return
  const bytes = FileTree.read(file)
  const { mtimeMs, size } = Fs.statSync(source)
  if (bytes.length < 16) return
  if (bytes.readUInt32LE(4) === 0) {
    if (bytes.readUInt32LE(8) !== Math.floor(mtimeMs / 1000) || bytes.readUInt32LE(12) !== size) return
    bytes.fill(0, 8, 16).writeUInt32LE(1, 4)
  }
  tree.add(Path.join(as, "..", name), bytes)
}

/** Whether a package works without one of its compiled extensions: the module also exists as Python source, or the
 * package imports it in a `try` block. */
const isOptional = (extension: string): boolean => {
  const folder = Path.dirname(extension)
  const name = Path.basename(extension).replace(/\..*/, "")
  if (name.endsWith("__mypyc") || FileTree.isFile(Path.join(folder, `${name}.py`))) return true
  const guarded = new RegExp(`\\btry:.*\\n(?:.*\\n){0,3}?\\s*(?:from|import) .*\\b${name.replace(/\W/g, "")}\\b`)
  return [folder, Path.dirname(folder)].filter((each) => FileTree.isFile(Path.join(each, "__init__.py")))
    .flatMap((each) => Fs.globSync("*.py", { cwd: each }).map((file) => Path.join(each, file)))
    .some((file) => guarded.test(FileTree.read(file).toString()))
}

/** Explains how to replace the packages that were compiled for macOS. */
const adviseLinux = (project: string, site: string, version: string, extensions: ReadonlyArray<string>) => {
  const wheels = Fs.globSync("*.dist-info", { cwd: site }).sort().filter((info) => {
    const record = Path.join(site, info, "RECORD")
    const text = FileTree.isFile(record) ? FileTree.read(record).toString() : ""
    return extensions.some((file) => text.includes(`${Path.relative(site, file)},`))
  }).map((info) => info.replace(/-(?=[^-]+\.dist-info$)/, "==").replace(/\.dist-info$/, ""))
  const copy = `${project}-linux`
  const platforms = ["2014", "_2_28"].map((tag) => `--platform manylinux${tag}_x86_64`)
  if (wheels.length === 0) return []

  const verb = wheels.length === 1 ? "is" : "are"
  const target = quote(Path.join(copy, Path.relative(project, site)))
  return [
    `${wheels.join(", ")} in the virtual environment ${verb} compiled for macOS. For Linux nodes, run ` +
    `\`mkdir -p ${quote(copy)} && cp -RP ${quote(`${project}/.`)} ${quote(copy)} && ` +
    "python3 -m pip install --upgrade --no-deps --only-binary :all: " +
    `--python-version ${version} ${platforms.join(" ")} --target ${target} ${wheels.join(" ")}\`, ` +
    "with aarch64 in place of x86_64 for Arm, and deploy that copy with the same --name"
  ]
}

/** Adds the virtual environment in `project`, if there is one. `path` holds its directory of programs. */
export const add = (
  tree: FileTree.FileTree,
  project: string
): { readonly path: ReadonlyArray<string>; readonly notices: ReadonlyArray<string> } => {
  const root = [".venv", "venv", ...Fs.readdirSync(project).sort()].map((name) => Path.join(project, name))
    .find((path) => isVirtualEnv(path) && !tree.isExcluded(path))
  const [packages] = root === undefined ? [] : Fs.globSync("lib/python3.*/site-packages", { cwd: root })
  if (root === undefined || packages === undefined) return { path: [], notices: [] }
  const bin = Path.join(root, "bin")
  const site = Path.join(root, packages)
  const config = Path.join(root, "pyvenv.cfg")
  const settings = FileTree.read(config).toString()
  tree.add(config, Buffer.from(settings.replace(/^(?:home|executable|command|base-\S+) *=.*\n?/gm, "")))
  // An editable install lists the project's directory in a .pth file.
  for (const file of Fs.globSync("*.pth", { cwd: site }).map((name) => Path.join(site, name))) {
    const relocate = (path: string): string => FileTree.isInside(project, path) ? Path.relative(site, path) : path
    tree.add(file, Buffer.from(FileTree.read(file).toString().replace(/^\/.*/gm, relocate)))
  }
  const real = Fs.realpathSync(root)
  const skip = (path: string) => Path.basename(path) === "__pycache__"
  tree.addAll(Path.join(real, "lib"), { boundary: real, as: Path.join(root, "lib"), skip, skipsBadLinks: true })
  if (Fs.existsSync(Path.join(root, "lib64"))) tree.links.set(Path.join(root, "lib64"), Path.join(root, "lib"))
  const extensions = tree.sources.filter((file) => file.endsWith(".so") && FileTree.isInside(real, file))
  const needed = extensions.filter((file) => !(file.endsWith("-darwin.so") && isOptional(file)))
  const suffix = needed.values().map((file) => /\.cpython-[\w-]+\.so$/.exec(file)?.[0]).find(Boolean)
  const home = /^home *= *(.*)/m.exec(settings)?.[1] ?? ""
  const version = /3\.\d+/.exec(packages)?.[0] ?? "3"
  for (const file of tree.sources.filter((file) => file.endsWith(".py") && FileTree.isInside(real, file))) {
    // Bytecode is optional, so it must not take a large app over the limits.
    if (!tree.isHalfFull) addBytecode(tree, file, root + file.slice(real.length), version)
  }
  const python = Buffer.from(launcher(version, home, suffix))
  for (const path of Fs.readdirSync(bin).map((name) => Path.join(bin, name))) {
    if (/^python[\d.]*$/.test(Path.basename(path))) tree.add(path, python)
    else if (FileTree.isFile(path) && Fs.lstatSync(path).isFile()) {
      const text = FileTree.read(path).toString("latin1")
      tree.add(path, shebang.test(text) ? Buffer.from(text.replace(shebang, () => relativeShebang), "latin1") : path)
    }
  }
  const isForMac = (file: string): boolean =>
    NativeTarget.of(FileTree.read(file)).some((each) => each.startsWith("darwin"))
  const foreign = needed.filter((file) => file.endsWith("-darwin.so") || (!file.includes("-linux-") && isForMac(file)))
  return {
    path: [bin],
    notices: adviseLinux(project, site, version, foreign.map((file) => root + file.slice(real.length)))
  }
}
