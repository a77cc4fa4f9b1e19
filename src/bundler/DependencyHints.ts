/** Infers from an app's dependencies what it assumes about its host: one process that keeps running, and keeps its files. */
import * as Path from "node:path"
import * as Packages from "./Packages.ts"

const socketServers = ["socket.io", "ws"]
/** Packages that apps use to pass messages between their instances. */
const brokers = /^(?:@socket\.io\/.+-adapter|socket\.io-redis|redis|ioredis|nats|@nats-io\/.+|amqplib)$/
/** Packages that run tasks from timers in memory. */
const schedulers = ["node-cron", "cron", "croner", "node-schedule", "toad-scheduler", "bree", "@nestjs/schedule"]

const dependenciesOf = (folder: string): ReadonlyArray<string> =>
  Object.keys(Packages.manifestOf(Packages.projectOf(folder)).dependencies ?? {})

/** Returns the scheduler that the project around `folder` depends on. */
export const findScheduler = (folder: string): string | undefined =>
  dependenciesOf(folder).find((name) => schedulers.includes(name))

/** Whether the start script of the project around `entry` names that file. */
export const isStartedByScript = (entry: string): boolean =>
  String(Packages.manifestOf(Packages.projectOf(Path.dirname(entry))).scripts?.["start"]).includes(Path.basename(entry))

/** Returns the notices for an app that may run as several instances. */
export const aboutScaling = (folder: string): ReadonlyArray<string> => {
  const names = dependenciesOf(folder)
  const server = names.some((name) => brokers.test(name)) ? undefined : socketServers.find((_) => names.includes(_))
  const scheduler = findScheduler(folder)
  return [
    server && `the app uses ${server} and may run as several instances, which do not share clients. ` +
      "If it broadcasts from memory, deploy it with --single-instance",
    scheduler && `the app uses ${scheduler} and may run as several instances, each of which would run its tasks. ` +
      "Deploy it with --single-instance, or replace the timers with --schedule"
  ].filter((notice) => notice !== undefined)
}

/** Explains why the project cannot keep its state. `variables` has the names of its variables and secrets. */
export const findObstacle = (folder: string, variables: ReadonlyArray<string>): string | undefined =>
  dependenciesOf(folder).includes("workflow") && !variables.includes("WORKFLOW_TARGET_WORLD")
    ? "the app uses Vercel's Workflow SDK, whose default backend loses its runs whenever the app restarts. " +
      "Set WORKFLOW_TARGET_WORLD to a durable backend such as @workflow/world-postgres, or use Shoal's workflows"
    : undefined
