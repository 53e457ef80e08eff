pam_sources = files('arguments.c', 'agent_client.c', 'orphans.c')
pam_deps = [pam_dep, jansson_dep]
