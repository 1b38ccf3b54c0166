#!/usr/bin/env node
import { processContext } from '../lib/tools/cli/context.ts'
import { main } from '../lib/tools/cli/plugin/main.ts'

await main(process.argv.slice(2), processContext())
