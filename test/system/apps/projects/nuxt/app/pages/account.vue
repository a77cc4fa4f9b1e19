<script setup>
const { data } = await useFetch("/api/session")
</script>

<template>
  <form method="post" action="/api/session">
    <h1>Hello, {{ data.name }}</h1>
    <input name="name">
    <button>Sign in</button>
  </form>
</template>
