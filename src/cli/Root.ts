/** Lists the commands. Their flags and help text are in `definitions/`, `HelpGroups` orders them, and their
 * implementations are loaded on demand to keep startup fast. */
import { alerts } from "./definitions/Alerts.ts"
import { cert } from "./definitions/Certificates.ts"
import {
  backup,
  doctor,
  forget,
  handover,
  leave,
  members,
  restore,
  status,
  ui,
  upgrade
} from "./definitions/Cluster.ts"
import { domains } from "./definitions/Domains.ts"
import { env } from "./definitions/Env.ts"
import {
  deploy,
  functions,
  invoke,
  logs,
  projects,
  remove,
  rollback,
  rollout,
  versions
} from "./definitions/Functions.ts"
import { event, join, query, tags } from "./definitions/Gossip.ts"
import { init, types } from "./definitions/Init.ts"
import { jobs } from "./definitions/Jobs.ts"
import { key } from "./definitions/Keys.ts"
import { kv } from "./definitions/Kv.ts"
import { machine } from "./definitions/Machine.ts"
import { agent, dev, simulate, up } from "./definitions/Nodes.ts"
import { offsite } from "./definitions/Offsite.ts"
import { schedules } from "./definitions/Schedules.ts"
import { secret } from "./definitions/Secrets.ts"
import { service } from "./definitions/Service.ts"
import { sql } from "./definitions/Sql.ts"
import { restart, run as runTask, start, stop, update } from "./definitions/Tasks.ts"
import { context, login, logout, token } from "./definitions/Tokens.ts"
import { volume } from "./definitions/Volumes.ts"
import { workflows } from "./definitions/Workflows.ts"
import { Command, run as runCommand, type RunOptions } from "./parser/Cli.ts"

const command = Command.make("shoal").pipe(
  Command.withDescription("Run web apps, functions and jobs on your own machines, without a database or containers"),
  Command.withExamples([
    { command: "shoal dev hello.ts", description: "Try a function on a local cluster" },
    { command: "shoal machine add root@203.0.113.1 --acme-email ops@example.com", description: "Set up a server" },
    { command: "shoal deploy . --domain shop.example.com", description: "Deploy an app to it" }
  ]),
  Command.withSubcommands([
    up,
    service,
    machine,
    agent,
    init,
    types,
    dev,
    members,
    status,
    functions,
    projects,
    ui,
    doctor,
    deploy,
    update,
    env,
    restart,
    stop,
    start,
    runTask,
    domains,
    cert,
    secret,
    volume,
    kv,
    sql,
    versions,
    rollout,
    rollback,
    upgrade,
    remove,
    backup,
    offsite,
    alerts,
    restore,
    invoke,
    jobs,
    workflows,
    schedules,
    logs,
    event,
    query,
    tags,
    join,
    leave,
    forget,
    handover,
    key,
    token,
    login,
    logout,
    context,
    simulate
  ])
)

/** Parses the arguments and runs the selected command. */
export const run = (options: RunOptions) => runCommand(command, options)
