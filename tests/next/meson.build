# The next release: next.h.
next_schema = custom_target('next schema',
  input: ['next_schema.py', meson.project_source_root() / 'proto/model.ini'], output: ['next.binpb', 'next.ini'],
  depends: model_descriptors, # whose input are the same .proto files
  command: [python, '@INPUT0@', proto_root, '@INPUT1@', protoc, '@OUTPUT@'])
next_codecs = custom_target('next codecs',
  input: [codec_generator, next_schema], output: ['next_model.h', 'next_model.c'], command: [python, '@INPUT@', '@OUTPUT@'])
next_levels = files('next_levels.c')
next_command = [next_codecs[1], next_levels, files('next_command.c')]
next_command_args = ['-Wl,--wrap=command_decode', '-Wl,--wrap=command_validate', '-Wl,--wrap=dispatch_apply']
lapsed_next = executable('lapsed-next', next_command, files('next_release.c'),
  objects: lapsed.extract_all_objects(recursive: false), link_args: next_command_args + ['-Wl,--wrap=service_cluster_methods'],
  implicit_include_directories: false, dependencies: node_dep)
