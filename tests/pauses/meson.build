# Records pauses of the machine for tests/run.py.
machine_pauses = executable('machine-pauses', 'machine_pauses.c', implicit_include_directories: false, dependencies: [base_dep, threads_dep])
quick += machine_pauses
checked += machine_pauses
