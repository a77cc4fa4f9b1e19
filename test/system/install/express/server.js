const express = require("express")

express()
  .get("/", (_, response) => response.sendFile(`${__dirname}/public/index.html`))
  .get("/download", (_, response) => response.download("public/index.html"))
  .get("/where", (_, response) => response.json({ path: __dirname, pid: process.pid }))
  .listen(process.env.PORT, "127.0.0.1")
