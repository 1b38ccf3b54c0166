import { pauseFaultTests } from './kubernetes/pause-faults.ts'

pauseFaultTests('helm')
