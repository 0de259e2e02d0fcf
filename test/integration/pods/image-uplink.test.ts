// extended, deadline: 120 s
import { runImageUplinkSuite } from '../../suites/image-uplink-suite.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'

moveToOwnNetwork()
runImageUplinkSuite()
