# The unit tests and fuzz targets of each integration that is built. tests/meson.build registers the Python tests.
foreach name, is_enabled : integrations
  if is_enabled
    subdir(name)
  endif
endforeach
