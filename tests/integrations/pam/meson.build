# The parts of the PAM module that can be tested without PAM.
unit_programs += {'pam': [files('unit/test_arguments.c') + pam_sources, [pam_deps, model_dep]]}
