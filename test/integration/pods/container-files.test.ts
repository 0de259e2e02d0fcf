// deadline: 90 s
import { runContainerFilesSuite } from '../../suites/container-files-suite.ts'

runContainerFilesSuite()
