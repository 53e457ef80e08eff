domains:
  - corp.example
  - example.org
