/** Describes each health check for the manual. A check with neither text only gives information. */
import type { CheckName } from "../../platform/health/doctor/CheckName.ts"

export const descriptions: Readonly<Record<CheckName, { readonly fails?: string; readonly warns?: string }>> = {
  "admin API": { warns: "A node runs with `--admin-auth off`, although the cluster has a key." },
  "alerts": {
    fails: "The webhook or the heartbeat URL does not work.",
    warns: "A cluster of machines has no webhook."
  },
  "backups": {
    fails: "A scheduled backup has failed or is overdue.",
    warns: "A backup is incomplete, or a cluster of machines has none."
  },
  "calls": {
    fails: "A function [fails or hangs](monitoring.md#checks).",
    warns: "Some of its calls keep failing."
  },
  "certificates": {
    fails: "A certificate cannot be obtained, or is about to expire.",
    warns: "The CA cannot be asked when to renew."
  },
  "clock": { fails: "Two clocks are over a second apart." },
  "conflicts": { fails: "A deploy overrode a concurrent deploy or removal." },
  "cpu": { warns: "The node is [short of CPU](runtimes.md#cpu-shortages)." },
  "crashes": { fails: "The node crashed three times in ten minutes.", warns: "It crashed within the last hour." },
  "datagrams": { fails: "UDP datagrams are not acknowledged." },
  "descriptors": { fails: "The open file limit is below 1,024, or 90% used." },
  "disk": {
    fails: "The node cannot write a file, or has less than 256 MiB free.",
    warns: "Less than 10% and 5 GiB are free. It names the largest entries."
  },
  "domains": { fails: "A domain leads to no function, is claimed by two, or is hidden by the admin domain." },
  "functions": {
    fails: "A function is in a [crash loop](runtimes.md#crash-loops).",
    warns: "Its only start has failed, or its minimum instances have no room."
  },
  "grants": {
    fails: "A path that is granted to a function cannot be used.",
    warns: "The node's user lacks a permission on it."
  },
  "groups": {
    warns:
      "A function [moved out of its group](groups.md#functions-that-move-out) after a fault, or a token [covers only part of a group](security.md#groups)."
  },
  "handover": { fails: "Replicated state cannot be handed to a new master.", warns: "It may be out of date." },
  "internal": {
    warns:
      "A bug ended one of the node's background tasks in the last five minutes. The task restarts by itself, and the log has the stack trace."
  },
  "isolation": {
    fails: "No sandbox can start.",
    warns: "Functions are exposed, but not isolated, or an upgrade left isolation off."
  },
  "jobs": { fails: "A function has dead jobs, or its jobs are five minutes behind." },
  "key": { fails: "Nodes use different cluster keys, or a rotation is unfinished." },
  "sql": {
    fails: "A [SQL database](../functions/sql.md) is unavailable or damaged, or was full in the last 15 minutes.",
    warns: "A request exceeded its time or memory in the last 15 minutes."
  },
  "kv": {
    fails: "The [key-value store](store.md) accepts no writes, has conflicts, or has no disk for a copy.",
    warns: "A copy is out of reach or catching up, the store is 90% full, or a damaged file was set aside."
  },
  "latency": { warns: "A function has [become slow](monitoring.md#checks)." },
  "logs": { warns: "The node cannot write its error log." },
  "machines": { fails: "A [machine](machines.md) has stopped." },
  "members": {
    fails: "A node has failed or cannot join, or there is no master.",
    warns:
      "A node stopped over a minute ago, and was neither replaced nor removed with `shoal leave` or `shoal forget`."
  },
  "memory": {
    fails: "An instance was killed for lack of memory, or less than 32 MiB are available, or 64 with nothing to evict.",
    warns: "Starts are refused, or evictions cause cold starts."
  },
  "names": { fails: "A second node has claimed a name.", warns: "That happened within the last hour." },
  "Node.js": {},
  "packet size": { fails: "The network drops full-size packets." },
  "previews": {
    warns:
      "Another check finds a problem that concerns only a [preview](projects.md#previews-and-environments). It is never sent as an alert."
  },
  "processes": { fails: "A background process is in a crash loop.", warns: "It has exited three times in 15 minutes." },
  "public": {
    fails: "A domain does not answer on a machine's [public listener](monitoring.md#domains).",
    warns: "No other machine can test it."
  },
  "reboot": { fails: "A machine would not start its node after a reboot.", warns: "It cannot be examined over SSH." },
  "replication": { fails: "Code has too few copies." },
  "responses": {
    warns: "A function's responses [stall after their headers](monitoring.md#other-work)."
  },
  "schedules": {
    fails: "A schedule cannot run, or [all its runs fail](monitoring.md#other-work).",
    warns: "One run keeps failing, or later ones are stuck behind its retry."
  },
  "secrets": { fails: "A secret that a function needs is missing or cannot be decrypted." },
  "settings": {
    fails: "Machines differ in a setting that must be the same.",
    warns: "They differ in another setting, or other nodes differ in such a setting."
  },
  "streams": { fails: "A node cannot connect to another, or sync its catalog." },
  "tasks": { warns: "A function's `waitUntil` tasks [keep failing](monitoring.md#other-work)." },
  "tokens": { fails: "A long-lived access token expires within a week." },
  "upgrade": {
    fails: "An upgrade has failed or is stuck, or the release source cannot be read.",
    warns: "It is paused, was rolled back by hand, or failed over a day ago."
  },
  "versions": { fails: "Nodes run different releases." },
  "volumes": {
    fails: "A volume's node is down, or a snapshot has failed or is overdue.",
    warns: "A snapshot is incomplete."
  },
  "watch": { fails: "A node's reports do not arrive." },
  "workflows": {
    fails:
      "An execution has [failed with a defect](workflows.md#when-a-step-fails) or is [stuck](workflows.md#stuck-executions), or the live version lacks its workflow.",
    warns: "An execution is suspended, or the store cannot be read."
  }
}
