name: Run the test suites
description: Runs .ci/run on Debian, as root, with permission to create namespaces and mounts.

inputs:
  arguments:
    description: The arguments for .ci/run
    default: ""

runs:
  using: composite
  steps:
    - name: Allow the user namespaces that isolation needs
      shell: bash
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - name: Cache the downloads of npm and Shoal
      uses: actions/cache@v4
      with:
        path: ${{ runner.temp }}/cache
        key: ${{ github.job }}-${{ strategy.job-index }}-${{ hashFiles('**/package-lock.json') }}
        restore-keys: ${{ github.job }}-
    - name: Run .ci/run
      shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      # Overlay mounts cannot be nested, so /tmp is a volume.
      run: |
        mkdir -p "$RUNNER_TEMP/cache" "$RUNNER_TEMP/results"
        sudo chown -R 0 "$RUNNER_TEMP/cache"
        trap 'sudo chown -R "$USER" "$RUNNER_TEMP/cache" "$RUNNER_TEMP/results"' EXIT
        docker run --rm --init --privileged --env CI --env ARGUMENTS --volume "$PWD:/source:ro" --volume /tmp \
          --env GITHUB_EVENT_NAME --env GITHUB_RUN_NUMBER \
          --volume "$RUNNER_TEMP/cache:/cache" --env XDG_CACHE_HOME=/cache --env npm_config_cache=/cache/npm \
          --volume "$RUNNER_TEMP/results:/shoal/.ci/results" \
          ${MAMBA_EXE:+--volume "$MAMBA_EXE:/usr/local/bin/micromamba:ro"} \
          node:26-bookworm bash -ec 'cp -rT /source /shoal; /shoal/.ci/run $ARGUMENTS'
    - name: Keep the logs
      if: always()
      uses: actions/upload-artifact@v4
      with:
        name: logs-${{ github.job }}-${{ strategy.job-index }}-${{ github.run_attempt }}
        path: ${{ runner.temp }}/results
        retention-days: 14
