// deadline: 120 s
import { runDockerSourceSuite } from '../../suites/docker-source-suite.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'

moveToOwnNetwork()
runDockerSourceSuite()
