name: Run the test suites
description: Runs .ci/run on Debian, as root, with permission to create namespaces and mounts.

inputs:
  arguments:
    description: The level, and optionally stages or suites
    default: ""

runs:
  using: composite
  steps:
    - name: Allow the user namespaces that isolation needs
      shell: bash
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - name: Run .ci/run
      shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      # Overlay mounts cannot be nested, so /tmp is a volume.
      run: |
        docker run --rm --init --privileged --env CI --env ARGUMENTS --volume "$PWD:/source:ro" --volume /tmp \
          ${MAMBA_EXE:+--volume "$MAMBA_EXE:/usr/local/bin/micromamba:ro"} \
          node:24-bookworm bash -ec 'cp -r /source /shoal; /shoal/.ci/run $ARGUMENTS'
