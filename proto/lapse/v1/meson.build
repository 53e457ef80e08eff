# The structs and codecs of lapse.v1, included as "proto/lapse/v1/grants.pb.h". That path requires them to be in this
# directory of the build tree. protoc needs absolute file names below an absolute -I, but meson's @INPUT@ are relative.
lapse_v1_pb = []
foreach name : ['objects', 'grant', 'grants', 'cluster', 'enforcement', 'governance', 'audit', 'login']
  lapse_v1_pb += custom_target('nanopb ' + name,
    input: [name + '.proto', name + '.options'],
    # nanopb sizes a nested message by the options of the file that declares it.
    depend_files: files('audit.options', 'audit.proto', 'grant.options', 'grant.proto', 'governance.options', 'governance.proto', 'grants.options', 'grants.proto', 'objects.options', 'objects.proto'),
    output: [name + '.pb.c', name + '.pb.h'],
    command: [python, nanopb_generator, '--quiet', '--error-on-unmatched', '-Q', '#include "proto/%s"',
      '-I', proto_root, '-D', proto_build_root, proto_root / 'lapse/v1' / name + '.proto'])
endforeach
