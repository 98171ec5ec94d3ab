package ctl

// Help returns the examples that the command's help shows.
func (*SubmitCmd) Help() string {
	return `Examples:

  tributary submit job.yaml
  tributary submit job.yaml --set steps=2000 -o model.safetensors`
}

// Help returns the examples that the command's help shows.
func (*StatusCmd) Help() string {
	return `Examples:

  tributary status digits
  tributary status digits --json`
}

// Help returns the examples that the command's help shows.
func (*ResumeCmd) Help() string {
	return `Examples:

  tributary resume digits
  tributary resume digits --set steps=2000`
}

// Help returns the examples that the command's help shows.
func (*ModelCmd) Help() string {
	return `Examples:

  tributary model digits
  tributary model digits --state -o digits-with-state.safetensors`
}

// Help returns the examples that the command's help shows.
func (*BackupCmd) Help() string {
	return `Examples:

  tributary backup train -o train.tar
  tributary run --from train.tar train.py`
}
