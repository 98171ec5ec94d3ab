# Prints 900 flats. Their rents have 150 values, and one more that occurs once.
echo area,rent
seq 899 | awk '{ print $1 % 150, 600 + 5 * ($1 % 150) }' OFS=,
echo 200,1600
