/** Debian's nginx, HAProxy and Caddy on loopback, minimally configured and under their own accounts. Needs root. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { call, freePort } from "./Calls.ts"

/** Starts a command as a user, given by name or ID. It is terminated if the test process dies. */
export const startAs = (
  user: string,
  command: ReadonlyArray<string>,
  env: Record<string, string> = {}
): Spawned.Running =>
  Spawned.startCommand(
    "setpriv",
    [`--reuid=${user}`, "--regid=nogroup", "--clear-groups", "--pdeathsig=TERM", ...command],
    env
  )

export const stop = async ({ child, ended }: Spawned.Running): Promise<void> => {
  child.kill()
  await ended
}

/** Creates a directory that belongs to a user. */
export const homeOf = (user: string, parent: string): string => {
  const home = Fs.mkdtempSync(Path.join(parent, "home-"))
  execFileSync("chown", [user, home])
  return home
}

interface Route {
  readonly listen: string
  readonly upstream: string
  readonly directory: string
}

const save = (directory: string, text: string): string => {
  const file = Path.join(Fs.mkdtempSync(Path.join(directory, "proxy-")), "config")
  Fs.chmodSync(Path.dirname(file), 0o755)
  Fs.writeFileSync(file, text)
  return file
}

const nginx = (directory: string, server: string): Spawned.Running => {
  const pid = Path.join(homeOf("root", directory), "pid")
  const config = `user www-data; daemon off; pid ${pid}; events {} http { access_log off;\n${server}\n}`
  return startAs("root", ["/usr/sbin/nginx", "-e", "stderr", "-c", save(directory, config)])
}

const caddy = ({ directory, listen, upstream }: Route, options: string): Spawned.Running => {
  const site = `http://:${listen.split(":")[1]} {\nbind 127.0.0.1\nreverse_proxy ${upstream} ${options}\n}`
  const config = save(directory, `{\nadmin off\n}\n${site}\n`)
  return startAs("caddy", ["caddy", "run", "--adapter", "caddyfile", "--config", config], {
    HOME: homeOf("caddy", directory)
  })
}

const example = (name: string) => ({ directory, listen, upstream }: Route): Spawned.Running =>
  nginx(
    directory,
    Fs.readFileSync(new URL(`../../../examples/proxy/${name}`, import.meta.url), "utf8")
      .replace(/http:\/\/127\.0\.0\.1:\d+/, `http://${upstream}`).replace("listen 80;", `listen ${listen};`)
  )

const proxies = {
  nginx: ({ directory, listen, upstream }: Route) =>
    nginx(directory, `server { listen ${listen}; location / { proxy_pass http://${upstream}; } }`),
  haproxy: ({ directory, listen, upstream }: Route) => {
    const global = "global\n user haproxy\n group haproxy\n maxconn 100\n"
    const config = `${global}listen shoal\n mode http\n bind ${listen}\n server node ${upstream}\n`
    return startAs("root", ["/usr/sbin/haproxy", "-W", "-db", "-f", save(directory, config)])
  },
  caddy: (route: Route) => caddy(route, ""),
  "caddy without forwarding headers": (route: Route) => caddy(route, "{\nheader_up -X-Forwarded-*\nheader_up -Via\n}"),
  example: example("nginx.conf"),
  "domains example": example("nginx-domains.conf")
}

export interface Proxy extends AsyncDisposable {
  readonly url: string
}

export const start = async (kind: keyof typeof proxies, route: Omit<Route, "listen">): Promise<Proxy> => {
  const listen = `127.0.0.1:${await freePort()}`
  const running = proxies[kind]({ ...route, listen })
  const url = `http://${listen}`
  await waitUntil(`${kind} to listen`, async () => running.child.exitCode !== null || (await call(url)).status !== 0)
  if (running.child.exitCode !== null) throw new Error(`${kind} did not start: ${running.stderr()}`)
  return { url, [Symbol.asyncDispose]: () => stop(running) }
}
