// deadline: 120 s
/** The images of a namespace in the classic image store. */
import { runNamespaceImagesSuite } from '../../suites/namespace-images-suite.ts'

runNamespaceImagesSuite()
