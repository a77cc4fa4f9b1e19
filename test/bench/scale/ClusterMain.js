/** Serves the CPU workload with `node:cluster`, one process per core: `node ClusterMain.js PORT`. */
import cluster from "node:cluster"
import { createServer } from "node:http"
import { availableParallelism } from "node:os"
import { compute } from "./work.js"

if (cluster.isPrimary) { for (let i = 0; i < availableParallelism(); i++) cluster.fork() }
else {
  createServer((request, response) => response.end(String(compute(Number(request.url.split("/").at(-1))))))
    .listen(Number(process.argv[2]), "127.0.0.1")
}
