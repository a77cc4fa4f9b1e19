/** Checks for the external programs that tests and benchmarks start, and says how to install missing ones. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"

/** Each program's package, after its source. `extract` takes only the program from a Debian package. */
const packages = {
  "/usr/bin/php": "apt php-cli",
  "/usr/bin/python3": "apt python3",
  "/usr/bin/redis-server": "apt redis-server",
  "/usr/lib/cni": "apt containernetworking-plugins",
  "/usr/lib/podman/aardvark-dns": "apt aardvark-dns",
  "/usr/lib/podman/netavark": "apt netavark",
  bwrap: "apt bubblewrap",
  caddy: "apt caddy",
  cc: "apt gcc",
  chromium: "apt chromium",
  containerd: "apt containerd",
  coredns: "conda coredns",
  curl: "apt curl",
  "docker-registry": "apt docker-registry",
  etcd: "conda etcd",
  "firefox-esr": "apt firefox-esr",
  go: "apt golang",
  gunicorn: "apt gunicorn",
  h2load: "apt nghttp2-client",
  haproxy: "apt haproxy",
  ip: "apt iproute2",
  iptables: "apt iptables",
  kubelet: "conda kubernetes",
  "kubernetes-validate": "pip kubernetes-validate==1.37.0",
  litestream: "conda litestream",
  minio: "conda minio-server",
  mke2fs: "apt e2fsprogs",
  mmdebstrap: "apt mmdebstrap",
  nginx: "apt nginx",
  openssl: "apt openssl",
  pebble: "apt pebble",
  pg_ctlcluster: "apt postgresql",
  pip3: "apt python3-pip",
  podman: "apt podman",
  promtool: "extract prometheus",
  ps: "apt procps",
  python3: "apt python3",
  "qemu-system-x86_64": "apt qemu-system-x86",
  "redis-server": "apt redis-server",
  runc: "apt runc",
  serf: "apt serf",
  ssh: "apt openssh-client",
  systemctl: "apt systemd",
  unshare: "apt util-linux",
  uvicorn: "apt uvicorn",
  weed: "conda seaweedfs",
  wrk: "apt wrk"
}

export type Name = keyof typeof packages

/** The PATH, with the directories that Debian leaves out for ordinary users. */
export const searchPath = [process.env["PATH"], "/usr/sbin", "/sbin"].join(Path.delimiter)

/** Python packages are installed here, each in its own directory. */
const cache = Path.resolve(import.meta.dirname, "../../node_modules/.cache")

const findMissing = (names: ReadonlyArray<Name>, path: string): ReadonlyArray<Name> =>
  [...new Set(names)].filter((name) => {
    const directories = packages[name].startsWith("pip ") ? [cache] : path.split(Path.delimiter)
    return !directories.some((directory) => Fs.existsSync(Path.resolve(directory, name)))
  })

/** Returns `SOURCE PACKAGE PROGRAM` for each program that `.ci/run` must install. */
export const missingPackages = (names: ReadonlyArray<Name>, path = searchPath): ReadonlyArray<string> =>
  findMissing(names, path).map((name) => `${packages[name]} ${name}`)

/** Returns how to install the programs that are not in `path`, or undefined if all of them are. */
export const describeMissing = (names: ReadonlyArray<Name>, path = searchPath): string | undefined => {
  const missing = findMissing(names, path)
  if (missing.length === 0) return undefined

  const fromApt = missing.flatMap((name) => /^apt (.*)/.exec(packages[name])?.[1] ?? [])
  const advice = fromApt.length > 0 ? ` On Debian, run \`apt-get install ${fromApt.join(" ")}\`.` : ""
  return `Cannot find ${missing.join(", ")}.${advice}`
}

/** Exits with code 2 unless every program is installed. */
export const need = (...names: ReadonlyArray<Name>): void => {
  const problem = describeMissing(names)
  if (problem === undefined) return
  console.error(problem)
  process.exit(2)
}
