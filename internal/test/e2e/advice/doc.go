// Package advice tests that the commands and settings that messages recommend do help. It has only tests.
//
// TestEveryAdviceHasACase finds those messages in the source, in under a second, and fails if one has no case in the
// files testdata/*.txt. TestCases runs the cases with real processes.
//
// A case starts with a line "== name" and runs in a copy of testdata/files, with the free ports $PORT and $PORT2 to
// $PORT6, and the repository in $SOURCE. Its other lines are:
//
//	$ COMMAND       a shell command that must succeed
//	! COMMAND       one that must fail
//	~ COMMAND       one that is repeated until the next line holds
//	& NAME COMMAND  starts a process; the next lines wait for its output
//	kill NAME       kills it; "stop NAME" sends SIGTERM; these and "wait NAME" wait for its end
//	log NAME        returns to its output
//	cluster N       starts a broker at $PORT and the servers ps-1 to ps-N, and sets TRIBUTARY_NATS
//	> TEXT          the last output must contain TEXT; a verb such as %s stands for any text
//	advice TEXT     the same, and TEXT is a part of the one message in the source that the case proves
//	follow [ARGS]   runs the command with which the last matched text ended, as it was printed; it must succeed
//	long            runs the case only with TRIBUTARY_LONG=1
//
// A message can also be listed without a case, by a line with its TEXT under one of these headings:
//
//	== tested by TestName  a Go or Python test that brings the situation about and follows the advice
//	== no advice           the message only names a command or a setting
package advice
