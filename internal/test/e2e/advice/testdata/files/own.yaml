name: j
model: {kind: tensors, tensors: [{name: w, shape: [2]}]}
data: {name: none}
