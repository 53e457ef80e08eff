foreach directory : ['common', 'provisioner/scanner', 'console', 'proxy', 'provisioner', 'mcp', 'pam', 'probe']
  subdir(directory)
endforeach
