import knex from "knex"

const builder = knex({ client: "pg" })
export default () => new Response(builder("users").where({ id: 1 }).select("name").toString())
