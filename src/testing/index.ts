/** The `shoal/testing` entry point: a simulator for the membership protocol, plus a simulated cluster, network and disk
 * for testing your own layers and functions. */

// Testing

/** A simulated disk. */
export * as SimDisk from "./SimDisk.ts"
/** A simulated network. */
export * as SimNet from "./SimNet.ts"
/** Runs your layers on a simulated cluster, under `TestClock`. */
export * as TestCluster from "./TestCluster.ts"
/** Runs functions with their store, jobs and schedules, in virtual time. */
export * as TestFunctions from "./TestFunctions.ts"
/** Runs many processes in virtual time, from one seed. */
export * as World from "./World.ts"

// Advanced: simulating the protocol

/** Network latency distributions. */
export * as Latency from "./simulator/Latency.ts"
/** False positives and propagation times. */
export * as Measures from "./simulator/Measures.ts"
/** The members, network and scheduled actions of a simulation. */
export * as Plan from "./simulator/Plan.ts"
/** Formats a series as text or JSON. */
export * as Report from "./simulator/Report.ts"
/** Runs a plan with many seeds. */
export * as Series from "./simulator/Series.ts"
/** Runs the protocol on many simulated members. */
export * as Simulation from "./simulator/Simulation.ts"
/** Summary statistics. */
export * as Statistics from "./simulator/Statistics.ts"
/** Runs a plan with one seed. */
export * as Trial from "./simulator/Trial.ts"
