<script setup>
const clicks = ref(0)
</script>

<template>
  <main>
    <h1>Home</h1>
    <img src="/logo.svg" alt="Logo">
    <button @click="clicks++">Clicks: {{ clicks }}</button>
    <NuxtLink to="/account">Account</NuxtLink>
  </main>
</template>
