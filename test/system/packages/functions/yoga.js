import { createSchema, createYoga } from "graphql-yoga"

const yoga = createYoga({
  graphqlEndpoint: "/",
  schema: createSchema({
    typeDefs: "type Query { hello(name: String!): String! }",
    resolvers: { Query: { hello: (_, { name }) => `hello ${name}` } }
  })
})
export default { fetch: (request) => yoga.fetch(request) }
