/** Generates the systemd units that run a node. `examples/systemd` contains the same units. PURE. */
import * as Endpoint from "../../library/settings/Endpoint.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"

export const service = "shoal.service"
/** The system user of a node that isolates functions. The name `shoal` belongs to the dynamic user while it runs. */
export const user = "shoal-node"
export const configFile = "/etc/shoal/node.json"
export const keyFile = "/etc/shoal/cluster.key"

/** The node tells its listeners apart by name. All sockets in a systemd socket unit share one name, so each listener
 * needs its own unit. */
export const sockets = [
  { unit: "shoal.socket", setting: "http", name: "http" },
  { unit: "shoal-public.socket", setting: "public", name: "public" },
  { unit: "shoal-public-tls.socket", setting: "publicTls", name: "public-tls" }
] as const

type Settings = Pick<NodeConfig, typeof sockets[number]["setting"] | "isolation" | "grants">

/** Quotes an `ExecStart` argument and escapes `%` and `$`, which systemd would otherwise expand. */
const quote = (word: string): string => /^[\w./@+-]+$/.test(word) ? word : JSON.stringify(word).replace(/[%$]/g, "$&$&")

/** Holds the time of the first failure since the node was last ready. */
export const downFile = "/run/shoal.down"

const refuseWhileDown =
  `# After failing for 15 seconds, close the sockets for 30 seconds between attempts, so that clients try another machine.
ExecStartPost=-+/bin/rm -f ${downFile}
ExecStopPost=-+/bin/sh -c '[ $$SERVICE_RESULT != success ] || exit 0; \\
  [ -s ${downFile} ] || date +%%s >${downFile}; \\
  [ $$(($$(date +%%s) - $$(cat ${downFile}))) -ge 15 ] || exit 0; \\
  systemctl stop --job-mode=ignore-dependencies ${sockets.map(({ unit }) => unit).join(" ")} 2>/dev/null; \\
  for _ in $$(seq 30); do systemctl list-jobs ${service} | grep -qE " (stop|restart) " && exit; \\
  systemd-notify EXTEND_TIMEOUT_USEC=20000000; sleep 1; done'`

const isolationOverrides = `
# Lets bubblewrap build a sandbox for each function, for --isolation required.
RestrictNamespaces=user mnt pid ipc uts cgroup
SystemCallFilter=@mount
# DynamicUser always blocks openat2, which bubblewrap 0.12 needs, so use a system user with the same protections.
DynamicUser=no
User=${user}
NoNewPrivileges=yes
PrivateTmp=yes
ProtectSystem=strict
RemoveIPC=yes
# These cover parts of /proc, so the kernel would refuse a sandbox its own /proc. The user has no privileges there.
ProtectHostname=no
ProtectKernelLogs=no
ProtectKernelTunables=no
# Lets the node limit each sandbox's memory and processes, for --cgroup delegated.
Delegate=memory pids
ProtectControlGroups=no
`

/** The rest of the file system is read-only for the service. Unlike in `ExecStart`, `$` has no special meaning. */
const writablePaths = ({ grants = [] }: Settings): string =>
  grants.filter(({ writable }) => writable === true)
    .map(({ path }) => `ReadWritePaths=${JSON.stringify(`-${path}`).replaceAll("%", "%%")}\n`).join("")

const upFlags = "--config ${CREDENTIALS_DIRECTORY}/node.json " +
  "--key-file ${CREDENTIALS_DIRECTORY}/cluster.key --data-dir ${STATE_DIRECTORY}"

const serviceUnit = (
  command: ReadonlyArray<string>,
  settings: Settings
): string => `# Runs one node. \`systemctl restart\` waits until it is ready, so you can restart machines one after another.
[Unit]
Description=Shoal node
Requires=shoal.socket
Wants=network-online.target
After=network-online.target
# Keep retrying while the network or a disk is unavailable.
StartLimitIntervalSec=0

[Service]
Type=notify
# Notifications are sent by a child process.
NotifyAccess=all
ExecStart=${command.map(quote).join(" ")} up ${upFlags}
# Only root needs to read these files. The settings can contain passwords.
LoadCredential=node.json:${configFile}
LoadCredential=cluster.key:${keyFile}
StateDirectory=shoal
DynamicUser=yes
# Apps run from the state directory, which systemd 257 and later would mount noexec.
ExecPaths=-/var/lib/private/shoal
# Keep the node running if the kernel kills a function that is out of memory.
OOMPolicy=continue
Restart=on-failure
RestartSec=1
${refuseWhileDown}
WatchdogSec=30
# A new node copies its share of the code before it is ready.
TimeoutStartSec=30min
# The node extends this timeout for as long as it is draining calls.
TimeoutStopSec=20
# Lets processes spawned by functions finish too.
KillMode=mixed
LimitNOFILE=65536
# Each isolated instance has about ten processes and threads. The default is 15% of the system's limit.
TasksMax=50%
# This is the default weight. Setting it gives the service a CPU cgroup, in which the node always comes before its functions.
CPUWeight=100

# Functions can still use the network, a private /tmp, child processes and threads.
CapabilityBoundingSet=
LockPersonality=yes
PrivateDevices=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHome=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX
RestrictNamespaces=yes
RestrictRealtime=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallErrorNumber=EPERM
UMask=0077
${settings.isolation === "required" ? isolationOverrides + writablePaths(settings) : ""}
[Install]
WantedBy=multi-user.target
`

const socketUnit = (
  name: string,
  address: Endpoint.Endpoint
): string => `# systemd holds the --${name} port open, so that requests queue while the node restarts.
[Socket]
ListenStream=${address.host === "" ? address.port : Endpoint.format(address)}
FileDescriptorName=${name}
Service=${service}
Backlog=1024
FreeBind=yes

[Install]
WantedBy=sockets.target
RequiredBy=${service}
`

/** Returns the contents of each unit file, keyed by unit name. `command` is the command line that starts the CLI. */
export const render = (command: ReadonlyArray<string>, settings: Settings): ReadonlyMap<string, string> =>
  new Map([
    [service, serviceUnit(command, settings)],
    ...sockets.flatMap(({ name, setting, unit }) => {
      const address = settings[setting]
      return address === undefined ? [] : [[unit, socketUnit(name, address)] as const]
    })
  ])
