package launch

// Help returns the examples that the command's help shows.
func (*Cmd) Help() string {
	return `Examples:

  tributary run -n 4 train.py --lr 0.01
  tributary run -n 8 --machines a,b,c,d train.py
  tributary run -n 2 --job second --fresh train.py`
}
