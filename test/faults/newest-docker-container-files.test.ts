// deadline: 120 s
/** The containerd image store has its writable layers elsewhere, and Docker does not report them. */
import { runContainerFilesSuite } from '../suites/container-files-suite.ts'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'

overlayPackages(NEWEST_DOCKER)
runContainerFilesSuite({ options: ['--feature', 'containerd-snapshotter=true'] })
