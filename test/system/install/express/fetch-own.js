// Sends the home page to itself, and logs the result under the name in its first argument.
const server = require("express")()
  .get("/", (_, response) => response.sendFile(`${__dirname}/public/index.html`))
  .listen(0, "127.0.0.1", async () => {
    const { status } = await fetch(`http://127.0.0.1:${server.address().port}`)
    console.log(`${process.argv[2]} got ${status}`)
    if (process.argv[2] !== "background") process.exit(status === 200 ? 0 : 1)
  })
