/** The states of a job, as functions and the admin API see them. PURE. */

/** The state of a job. A `dead` job has failed and will not be retried. */
export type JobState = "waiting" | "running" | "succeeded" | "dead" | "cancelled"
