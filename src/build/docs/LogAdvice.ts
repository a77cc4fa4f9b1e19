/** Builds the log message reference. Every warning and error with a constant message needs an entry here. */

/** The opening words of one or more messages, followed by advice in Markdown, with links relative to the reference. */
type Entry = readonly [...prefixes: ReadonlyArray<string>, advice: string]

export const topics: Readonly<Record<string, ReadonlyArray<Entry>>> = {
  Network: [
    [
      "member suspected",
      "member failed",
      "peer stopped responding",
      "Check that member's process, CPU load and network."
    ],
    [
      "closed a connection whose TLS handshake timed out",
      "This machine or the peer's is overloaded, or the network is dropping packets. The cluster key is not the cause."
    ],
    [
      "cannot reach a seed",
      "Check the seed's address and cluster key, and make sure that the seed is running. If the error is a codec "
      + "mismatch, use the same codec on every member."
    ],
    [
      "no member acknowledged the leave",
      "Peers could not be reached, and will report this member as failed. Run `shoal forget NAME` if it is gone "
      + "for good."
    ],
    [
      "left before some members confirmed this member's last broadcasts",
      "No action is needed. The members that have the events pass them on."
    ],
    [
      "left before any member confirmed this member's last broadcasts",
      "The events may be lost. The `cause` annotation says why; see [Delivery](membership.md#delivery)."
    ],
    [
      "could not examine a node before a change",
      "The change is not checked against that node's earlier state. Run `shoal doctor` once it has finished."
    ],
    [
      "the node is not ready yet",
      "The `cause` says what it is [waiting for](../operations/troubleshooting.md#a-node-is-not-ready)."
    ],
    ["too many seeds", "Shorten the seed list. A few seeds are enough."],
    ["member name is already in use by another member", "Give this member a different name."],
    ["another member advertises", "Give each member its own `--advertise` address."],
    [
      "the network drops large datagrams",
      "The member has adapted. Set `--datagram-size 1200` on all members to avoid the delay."
    ],
    ["ignored SHOAL_RPC", "Set it to the host of `SHOAL_BIND` and a free port, or unset it."],
    ["member is only reachable over TCP", "Allow UDP in both directions on the gossip port."],
    [
      "another cluster has joined this one",
      "If this was unintended, fix `--join` and give the clusters different labels."
    ],
    [
      "rejected a message from a peer",
      "refused a peer connection",
      "rejected a data connection",
      "rejected a connection that did not use",
      "Look up the reason under [Rejected traffic](security.md#rejected-traffic)."
    ],
    [
      "data connection to a peer failed",
      "If the message keeps appearing, check that the peer's `--data` port is reachable."
    ],
    ["datagram socket failed", "Check the local network interface. Shoal reopens the socket automatically."],
    ["the system clock", "Check that NTP is running."]
  ],
  "Keys and access": [
    ["cannot record the node's isolation", "Free some disk space, and restart the node."],
    [
      "the cluster key file is world-readable",
      "Run `chmod 600` on the file, and rotate the key if others could have read it."
    ],
    [
      "functions can read a private file",
      "Move the file out of the directories that [sandboxes see](security.md#isolation), for example to "
      + "`/etc/shoal`."
    ],
    ["the configured cluster key may be", "Use the exact output of `shoal key generate`."],
    [
      "ignored a configured cluster key",
      "The key was removed earlier or the keyring is full. Update the node's configuration."
    ],
    [
      "could not save the keyring",
      "cannot switch to the cluster's key",
      "Check the disk, then repeat the rotation step."
    ],
    [
      "could not obtain a certificate",
      "The `cause` field gives the reason, and `retryAt` gives the time of the next attempt. See "
      + "[Troubleshooting certificates](../operations/https.md#troubleshooting-certificates)."
    ]
  ],
  Storage: [
    [
      "cannot record the state of the node's process",
      "Fix the file error. Until then, `shoal doctor` may miss a crash."
    ],
    [
      "cannot write to disk",
      "cannot write the catalog",
      "could not save the current master and epoch to disk",
      "cannot save the member list",
      "cannot save the list of warm functions",
      "cannot write the members file",
      "Free disk space or fix permissions. The node keeps serving in the meantime."
    ],
    [
      "cannot use the saved list of warm functions",
      "No action is needed. Each function starts on its next call, and the node writes a new list."
    ],
    [
      "corrupt catalog file",
      "cannot move a corrupt catalog file",
      "cannot read a bundle",
      "Shoal fetches an intact copy from a peer. Check the disk, then delete `aside/` from the data directory."
    ],
    [
      "ignoring corrupt record of the last known master",
      "cannot use the saved member list",
      "cannot read the saved member list",
      "Check the disk. The node rejoins through its seeds."
    ],
    [
      "lost a connection; handing over the master role",
      "Repair the connection that `unreachable` names. Writes and schedules continue on the new master."
    ],
    [
      "acknowledging catalog changes with fewer copies",
      "Run `shoal doctor` to find the full or read-only disk. The copies are restored once it is writable."
    ],
    ["a bundle received from a peer", "Check that peer's disk."],
    ["apps run in a hidden directory", "Use a `--data-dir` in which no segment starts with a dot."],
    ["function assets were modified", "Find out which program is writing to the data directory."],
    [
      "failed to replicate a catalog change",
      "cannot fetch function code from peers",
      "no other member responded",
      "Run `shoal doctor` to find unreachable nodes and full disks."
    ],
    [
      "some function versions are unavailable",
      "backup is incomplete",
      "Start the nodes that are down, restore a backup, or redeploy."
    ],
    ["backup lacks a key-value namespace", "Check `shoal kv status`, and take a new backup."],
    [
      "opened a namespace that is named like a function's binding; for that, provide Functions.layerAs",
      "A [host app](effect.md#in-a-host-app) is using a shared namespace instead of the function's data."
    ],
    ["a key-value download failed", "Check `shoal kv status`, and repeat the export or the read."],
    [
      "backup lacks a volume's current data",
      "Start the volume's node or fix the logged cause, and take a new backup."
    ],
    [
      "leaving the cluster before all function code was copied",
      "Restart the node with the same data directory, because that directory may contain the only copy of some "
      + "function code."
    ],
    [
      "a deploy was overridden",
      "a function removal was overridden",
      "Review the [conflict](machines.md#conflicts)."
    ]
  ],
  Functions: [
    [
      "an app writes data outside a volume",
      "Keep the files in a [volume](../functions/volumes.md)."
    ],
    [
      "could not renew the lease on a snapshot",
      "Check the named node. The backup or export continues as long as another node has the snapshot."
    ],
    [
      "cannot attach a new volume to the live version",
      "The app's files are in the volume. Run `shoal update NAME --volume PATH` before the node restarts."
    ],
    [
      "could not hand over a volume's snapshots",
      "Keep this node's disk until `shoal volume snapshot NAME` succeeds without a warning."
    ],
    [
      "could not take a snapshot before stopping",
      "The data is still on this node's disk. Keep the disk until the node has returned, or the volume has been moved."
    ],
    [
      "the destination of off-site backups has changed",
      "Find out who removed the backups or swapped the disk. `shoal offsite list` shows the ones that remain."
    ],
    ["an off-site backup failed", "Fix the logged cause, and run `shoal offsite run`."],
    [
      "a function has not started with the new value of a secret",
      "A [gradual rotation](secrets.md#gradual-rotation) is stuck. Read `shoal logs NAME` or add memory. To "
      + "end it at once, set the secret again without `--gradual`."
    ],
    [
      "a function failed",
      "could not start an instance",
      "instance exited unexpectedly",
      "background process exited; restarting it",
      "Read `shoal logs NAME`, then fix the function or roll it back."
    ],
    [
      "instance is blocking its event loop",
      "killed an unresponsive instance",
      "Break up long synchronous work, or move it to another thread."
    ],
    [
      "moved a misbehaving function out of its group",
      "The function keeps running, in [instances of its own](groups.md#functions-that-move-out). Fix the "
      + "logged cause and deploy it again, or remove it from the group."
    ],
    [
      "the key-value store continues without its latest copy",
      "a merge skipped a large value that was only partly copied",
      "A holder was [given up](store.md#continue-without-a-lost-holder). If you still have its data "
      + "directory, start a node on it to merge its writes."
    ],
    [
      "cannot take over an unused copy of the key-value store",
      "An upgrade left a copy in the logged directory. If `shoal kv status` shows the store as available, no action is needed."
    ],
    ["rescued the intact rows of a damaged key-value file", "The other rows are lost, unless another copy has them."],
    [
      "the key-value store was not moved",
      "The store still uses its previous engine. Fix the cause, and move it again."
    ],
    [
      "the key-value store continues without its database",
      "An operator gave the database up. Restore the latest backup."
    ],
    [
      "deleting the copy from before the last migration or import",
      "`--previous` no longer works for that database. Delete rows, or raise its [limit](limits.md#sql)."
    ],
    ["a key-value operation failed", "This is a bug in Shoal. Report it with the stack trace."],
    [
      "closed a key-value connection",
      "An instance took more than 30 seconds to transfer a value, or sent invalid data. Its pending operations fail with "
      + "[`unavailable`](kv.md#errors). Check whether the function blocks its event loop."
    ],
    [
      "replacing the process of a group",
      "Its members start again when they are called. If one of them is the cause, another line names it."
    ],
    [
      "a group wrote a line that belongs to no member",
      "No action is needed, unless the line reports an error. It comes from Node.js, or from a callback that ran "
      + "[outside its function's context](groups.md#what-can-still-cross). The line may also name a shared "
      + "object that was changed and restored."
    ],
    [
      "not enough capacity to run a function's minimum number of instances",
      "Add nodes or lower the [minimum](scaling.md#minimum-instances)."
    ],
    [
      "function is overloaded",
      "Add a node, or raise `--instances` if the nodes have idle cores. See "
      + "[Scaling](scaling.md#overload)."
    ],
    [
      "evicted functions keep being started again",
      "Add the memory that the message names, or put handlers in a [group](groups.md). See [Eviction](scaling.md#eviction)."
    ],
    [
      "not enough memory to start a function",
      "a function was killed because the node ran out of memory",
      "Add memory or a node, or lower the function's `--memory` limit. See [Memory](scaling.md#memory)."
    ],
    ["node is at capacity", "Add a node, or follow the advice in the log entry's `remedy` field."],
    ["too many clients", "Raise the limit on open files."],
    ["ignoring an invalid trusted proxy", "Write the address in `--trust-proxy` without leading zeros."],
    ["cannot delete the compiled code of a removed version", "Delete `compile-cache` in the data directory."],
    ["cannot buffer bodies on disk", "Free up space in the data directory, or add a node."]
  ],
  Jobs: [
    [
      "activity failed",
      "workflow failed",
      "A [workflow](../functions/workflows.md)'s own code failed. Run `shoal workflows show ID` with the `executionId`."
    ],
    [
      "dropped a signal for the execution",
      "It exceeded a [limit](limits.md#workflows), and its sender got that error."
    ],
    [
      "an execution continues in a job",
      "Its [first run](workflows.md#inline-runs) was cut short, as by a timeout or an outage. Nothing is lost."
    ],
    ["dropped a workflow job that is malformed", "Something other than Shoal enqueued a job at the workflows' path."],
    [
      "job failed and will be retried",
      "job failed and will not be retried",
      "Run `shoal logs --call ID` to find the cause. If the job is a dead letter, fix the cause and run `shoal "
      + "jobs retry ID`."
    ],
    [
      "scheduled runs were skipped",
      "The cluster was down or the previous run had not finished. To avoid skipping runs, change the schedule's "
      + "[policies](jobs.md#missed-runs)."
    ],
    [
      "cannot start a scheduled run; retrying",
      "The catalog or the job queue rejected a write. The `cause` field says why."
    ],
    [
      "failed to send a job callback",
      "Check that the callback host is reachable and responds with 2xx. The job is not run again."
    ],
    ["cannot hand over this node's jobs", "Fix the file error in the `message` field, and keep the data directory."],
    [
      "some jobs are not fully replicated; reporting ready anyway",
      "Run `shoal doctor`, and check the disks and logs of the listed nodes. Do not remove another disk until "
      + "those nodes are healthy."
    ],
    [
      "cannot record a job's outcome",
      "PostgreSQL was unavailable for 30 seconds after the attempt. The job runs again."
    ],
    [
      "the job table has disappeared",
      "The database was replaced or emptied. Restore it from a backup if you need its jobs."
    ]
  ],
  "Upgrades and integrations": [
    [
      "upgrade aborted",
      "the new release keeps crashing",
      "See [Troubleshooting a stalled upgrade](upgrades.md#troubleshooting-a-stalled-upgrade)."
    ],
    ["cannot read the release source", "Check `--releases` and the source's credentials."],
    [
      "cannot start the last active release",
      "Install that release on the machine, or let the cluster upgrade the node again."
    ],
    [
      "slow calls keep overlapping; new calls wait until they finish",
      "The node found no quiet moment to restart in. Put a load balancer that follows `/readyz` in front of it."
    ],
    [
      "could not record that this node is still draining",
      "Check the master and its disk. The upgrade may pause until this node has restarted."
    ],
    [
      "could not confirm that this node's replacement is still running",
      "The node leaves anyway. Check `shoal members` for its replacement. The `cause` field has the driver's error."
    ],
    [
      "timed out handing over the master role",
      "could not hand over the master role",
      "The remaining members elect a master. The `reason` field names the cause."
    ],
    [
      "state updates may be lost",
      "The `reason` field names one of the [losses](replicated-state.md#losses) of an application's state."
    ],
    [
      "skipped a shutdown step that did not finish",
      "The `step` field names the step. Keep the data directory, and run `shoal doctor` on another node."
    ],
    [
      "mailbox consumer failed and is restarting",
      "Fix the error in your [mailbox's](layers.md#mailboxes) consumer."
    ],
    [
      "mailbox closed before it handled every message",
      "`dropped` counts the lost messages, and `interrupted` is 1 if a handler was running. Raise `drainTimeout`."
    ],
    ["mailbox request is still waiting for its reply", "Make the consumer always call `reply`, and set `askTimeout`."],
    ["mailbox stopped waiting for a slow reply", "Set `replies: \"concurrent\"`, or pass `reply` a finished result."],
    [
      "mailbox delayed a message for a slow reply",
      "Set `replies` to `concurrent`, or to `sequential` if this is intended."
    ],
    ["a stream is still open on its key's former owner", "Set the router's `onKeyMoved` to `fail` or `continue`."],
    ["another member's clock differs, so conflicts may keep the earlier write", "Synchronize the members' clocks."],
    ["a merge left a map over its size limit", "Remove keys. Until then, writes that add to the map fail."],
    ["skipped a value that cannot be decoded", "Deploy a schema that accepts the value, or replace the value."],
    ["the onLoss callback failed", "Fix the callback. The loss itself was logged just before."],
    ["setMetadata removed this member's tags", "Pass a JSON object to `setMetadata`, or use tags for the data."],
    [
      "the bundler reported a warning",
      "`Deploy.file` logs the warnings that `shoal deploy` prints. See the `notice` field."
    ],
    [
      "a deploy has a warning",
      "An embedded node logs the warnings that the admin API returns with a deploy. The `cause` field says what "
      + "to change."
    ],
    ["cannot clean up after an upgrade", "Make the data directory writable and restart the node."],
    [
      "skipping events that do not match their schema",
      "Use the same schema in the sender and the receiver. When you send events from the CLI, pass "
      + "`--json-payload`."
    ],
    [
      "event handler failed",
      "event handler was too slow",
      "Fix or speed up your [handler](membership.md#event-handlers)."
    ],
    [
      "ignoring an OpenTelemetry setting",
      "cannot export control plane metrics",
      "could not export telemetry",
      "Check the collector and the `OTEL_*` variables."
    ],
    ["ignoring sockets meant for another process", "Have systemd start Shoal directly, without npx or a shell."],
    ["cannot notify the service manager", "Make sure that `systemd-notify` is installed."]
  ],
  Library: [
    [
      "no leader can be elected",
      "See [When no leader is elected](elections.md#when-no-leader-is-elected)."
    ],
    [
      "leader task failed",
      "scheduled job failed",
      "handed over the master role because a leader task keeps failing",
      "Fix the error in your job."
    ],
    ["moveFailingWork needs Roles.layer", "Remove the option, or use `Leader.layer()` so that any node can lead."],
    ["ignored Roles options", "Build `Roles.layerWith` once, and provide that layer wherever it is needed."],
    ["ignored onLoss", "Pass `onLoss` to the first layer of the store, or share one layer."],
    ["ignored startEmptyAfter", "Set it to a duration such as `\"1 minute\"`, or remove the option."],
    ["a store's listing may miss recent writes", "The store is full. Remove keys, or give them a lifetime."],
    ["skipping scheduled runs", "Raise `maxDelay` if you want the job to run even when it is late."],
    ["ignoring member state", "Make new fields in your `MemberState` schema optional."],
    ["a member on Deno", "Run seeds and RPC servers on Node.js."],
    ["this version of Effect can skip", "Run the command shown in the message."],
    ["two versions of Effect are installed", "Run the command shown in the message."]
  ],
  "Internal errors": [
    ["membership failed", "connection handler failed", "Report a bug in the membership layer."],
    [
      "cluster manager",
      "call to a peer failed",
      "heartbeat stream from the master failed",
      "subscription to the master failed",
      "Report a bug in the control plane."
    ],
    [
      "a background task failed",
      "Report a bug in the feature that `task` names. A loop restarts by itself, with a backoff of up to 30 seconds."
    ],
    [
      "a request from the gateway failed",
      "an admin API request failed",
      "a streaming admin response failed",
      "failed to leave the cluster",
      "Report a bug in the gateway or admin API."
    ]
  ]
}

export const prefixes: ReadonlyArray<string> = Object.values(topics).flat().flatMap((entry) => entry.slice(0, -1))

export const rows = (entries: ReadonlyArray<Entry>): ReadonlyArray<ReadonlyArray<string>> =>
  entries.map((entry) => [entry.slice(0, -1).map((prefix) => `\`${prefix}\``).join(", "), ...entry.slice(-1)])
