# Stage: the agent checks every request. The routers in lapse.yml do that unless a stage adds another router.
