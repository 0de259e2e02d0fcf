// deadline: 180 s
/** Reads images from the containerd image store of a Docker whose proxy is down. */
import { runDockerSourceSuite } from '../suites/docker-source-suite.ts'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'

/** Nothing listens there in the test's network namespace. */
const PROXY = 'http://127.0.0.1:3128'

overlayPackages(NEWEST_DOCKER)
moveToOwnNetwork()
runDockerSourceSuite({
  options: ['--feature', 'containerd-snapshotter=true', '--http-proxy', PROXY, '--https-proxy', PROXY],
})
