/** Validates the settings of `shoal service install` and turns them into a configuration file and units. PURE. */
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import * as IsolationSettings from "../../platform/config/IsolationSettings.ts"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import { settings } from "../../platform/config/SettingTable.ts"
import * as SystemdUnits from "./SystemdUnits.ts"

type Values = Record<string, string | ReadonlyArray<string>>

export interface Plan {
  readonly config: NodeSettings.UpConfig
  /** The contents of the configuration file. It never includes a cluster key. */
  readonly values: Readonly<Values>
  readonly units: ReadonlyMap<string, string>
}

/** Directories that the service cannot access from inside its systemd sandbox. */
const hidden = /^\/(?:home|root|run\/user|tmp|var\/tmp)\//

const collect = (input: NodeSettings.Input): Values => {
  const values: Values = {}
  for (const [key, { flag, separator }] of Record.toEntries(settings)) {
    const texts = NodeSettings.lookUp(input, key)?.texts ?? []
    const last = texts.at(-1)
    if (last !== undefined) values[flag] = separator === undefined ? last : texts
  }
  return values
}

/** Assigns the two ports after the gossip port to `rpc` and `data`. These ports are random by default, but firewall
 * rules need fixed numbers. */
const fixPeerPorts = (bind: Values[string] | undefined): Values => {
  const [, host, port] = /^(.+):([1-9]\d*)$/.exec(String(bind)) ?? []
  return host === undefined || Number(port) > 65_533
    ? {}
    : { rpc: `${host}:${Number(port) + 1}`, data: `${host}:${Number(port) + 2}` }
}

const checkSockets = (config: NodeSettings.UpConfig): string | undefined => {
  const taken = new Map<string, string>()
  for (const { name, setting } of SystemdUnits.sockets) {
    const address = config[setting]
    if (address === undefined) continue
    const { host, port } = address
    if (port === 0 || !(host === "" || Endpoint.isIPv4(host) || Endpoint.isIPv6(host))) {
      return `--${name}: systemd needs an IP address and a fixed port, not ${Endpoint.format(address)}`
    }
    const other = taken.get(Endpoint.format(address))
    if (other !== undefined) return `--${name}: port ${port} is already used for --${other}`
    taken.set(Endpoint.format(address), name)
  }
  return undefined
}

/** Builds the installation plan. `command` holds the paths of the Node.js executable and the CLI's entry point.
 * `isolationOf` decides as the node will, because the units depend on it. */
export const make = (
  input: NodeSettings.Input,
  command: ReadonlyArray<string>,
  isolationOf: typeof IsolationSettings.resolve = IsolationSettings.resolve
): Result.Result<Plan, string> =>
  Result.gen(function*() {
    const resolved = yield* NodeSettings.resolve({ ...input, keyed: true, home: "/" })
    const config = { ...resolved, isolation: isolationOf(resolved) }
    const problem = checkSockets(config)
    if (problem !== undefined) return yield* Result.fail(problem)
    const unreachable = command.find((path) => hidden.test(path))
    if (unreachable !== undefined) {
      return yield* Result.fail(
        `the service cannot run ${unreachable}, because it has no access to home or temporary directories; ` +
          "install Node.js system-wide, and Shoal with `sudo npm install --global`"
      )
    }
    const grant = config.grants?.find(({ path }) => hidden.test(`${path}/`))
    if (grant !== undefined) {
      return yield* Result.fail(`--grant: the service has no access to ${grant.path}; use a directory under /srv`)
    }
    const { "data-dir": _, ...given } = collect(input)
    // The service may be unable to read these files, so their contents are stored instead.
    const contents = {
      ...(config.acme?.ca === undefined ? {} : { "acme-ca": config.acme.ca }),
      ...(config.releases?.key === undefined ? {} : { "release-key": config.releases.key })
    }
    const isolation = config.isolation === "required" ? { isolation: config.isolation } : {}
    const values = { ...fixPeerPorts(given["bind"]), ...given, ...contents, ...isolation }
    return { config, values, units: SystemdUnits.render(command, config) }
  })
